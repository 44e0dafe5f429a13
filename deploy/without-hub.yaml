# On top of chart/values.yaml, for a Gateway without a hub: whoever has the password may start clusters.
# It is not on the internet. Users reach it from inside the cluster, or through kubectl port-forward.
#   helm upgrade --install gateway deploy/chart -n ogive -f deploy/without-hub.yaml \
#     --set dask-gateway.gateway.auth.simple.password=$(openssl rand -hex 32)
jupyterhub:
  enabled: false

dask-gateway:
  fullnameOverride: gateway-dask-gateway
  gateway:
    prefix: /
    auth:
      type: simple

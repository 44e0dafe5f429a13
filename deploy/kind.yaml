# On top of chart/values.yaml, for a Kubernetes on one machine (kind, minikube): no certificate, no cloud, small.
# In kubernetes.yaml let the shared folder have accessModes [ReadWriteOnce], storageClassName standard and 1Gi.
#   helm upgrade --install hub deploy/chart -n ogive -f deploy/kind.yaml \
#     --set jupyterhub.hub.config.SharedPasswordAuthenticator.user_password=$(openssl rand -hex 16)
jupyterhub:
  hub:
    config:
      JupyterHub:
        authenticator_class: shared-password
        public_url: ""  # links without a host, whatever port is forwarded
      Authenticator:
        allow_all: true
    activeServerLimit: 4
  proxy:
    service:
      # Reached by kubectl port-forward, from this machine only.
      type: ClusterIP
    https:
      enabled: false
  singleuser:
    image: {name: ogive, tag: "0.7.0", pullPolicy: Never}
    cpu: {guarantee: 0.1, limit: 2}
    memory: {guarantee: 1G, limit: 4G}
    storage:
      capacity: 1Gi
    extraEnv:
      # There is no bucket. Run 3_scaling_out.ipynb from this folder, so that workers see the images that it fetches.
      SCRATCH_BUCKET: /home/jovyan/shared
  scheduling:
    userScheduler:
      enabled: false
  prePuller:
    hook:
      enabled: false
    continuous:
      enabled: false

dask-gateway:
  gateway:
    backend:
      image: {name: ogive, tag: "0.7.0", pullPolicy: Never}
      scheduler:
        cores: {request: 0.1, limit: 1}
        memory: {request: 500M, limit: 2G}
    extraConfig:
      20-small: |
        c.KubeClusterConfig.cluster_max_workers = 4
        c.KubeClusterConfig.cluster_max_cores = 8
        c.KubeClusterConfig.cluster_max_memory = "16 G"

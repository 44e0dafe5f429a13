# Values of the Helm chart dask-gateway without a hub: whoever has the password may start clusters.
# With a hub use daskhub.yaml. The text under 10-ogive is the same in both.
#   helm upgrade --install gateway dask-gateway --repo https://helm.dask.org -n ogive -f deploy/dask-gateway.yaml \
#     --set gateway.auth.simple.password=$(openssl rand -hex 32)
gateway:
  auth:
    type: simple
  backend:
    image:
      name: REGISTRY/ogive
      tag: "0.7.0.dev0"
    scheduler:
      cores: {request: 0.5, limit: 1}
      memory: {request: 2G, limit: 4G}
  extraConfig:
    10-ogive: |
      import hashlib
      import re

      from dask_gateway_server.options import Float, Integer, Mapping, Options, String

      # The folder that notebooks and workers share, and where each user has room for what may be deleted.
      SHARED = "/home/jovyan/shared"
      SCRATCH = "s3://BUCKET/scratch"
      # The usual image; with "-gpu" behind it, the one with CuPy.
      IMAGE = "REGISTRY/ogive:0.7.0.dev0"

      # The scripts that the Gateway starts by default are gone since distributed 2026.6.
      c.KubeClusterConfig.scheduler_cmd = ["dask", "scheduler"]
      c.KubeClusterConfig.worker_cmd = ["dask", "worker"]
      # Of each cluster. Nothing limits how many clusters a user has; deploy/kubernetes.yaml limits all together.
      c.KubeClusterConfig.cluster_max_cores = 128
      c.KubeClusterConfig.cluster_max_memory = "512 G"
      c.KubeClusterConfig.cluster_max_workers = 100
      c.KubeClusterConfig.idle_timeout = 1800


      def nodes(prefix, purpose, *tolerations):
          """Pods that prefer the nodes for one purpose, and are let in there."""
          label = {"key": f"{prefix}/node-purpose", "operator": "In", "values": [purpose]}
          wish = {"weight": 100, "preference": {"matchExpressions": [label]}}
          taint = {"key": f"{prefix}/dedicated", "operator": "Equal", "value": purpose, "effect": "NoSchedule"}
          return {
              "serviceAccountName": "ogive",
              "securityContext": {"fsGroup": 100},
              "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [wish]}},
              "tolerations": [taint, *tolerations],
          }


      def label(name):
          """A user's name as JupyterHub writes it on the pods of notebooks."""
          if re.fullmatch(r"[a-zA-Z0-9]([a-zA-Z0-9._-]{0,61}[a-zA-Z0-9])?", name) and "--" not in name:
              return name
          short = re.sub("[^a-z0-9]+", "-", name.lower()).lstrip("-")[:21].rstrip("-")
          short = f"x-{short[:19]}" if short[:1].isdigit() else short or "x"
          return f"{short}---{hashlib.sha256(name.encode()).hexdigest()[:8]}"


      def handler(options, user):
          told = {
              "worker_cores": options.worker_cores,
              "worker_memory": int(options.worker_memory * 2**30),
              "environment": {
                  "OGIVE_SHARED": SHARED, "SCRATCH_BUCKET": f"{SCRATCH}/{user.name}", **options.environment,
              },
          }
          if options.image:
              told["image"] = options.image
          # For the bill, which adds up what carries a user's name.
          labels = {"hub.jupyter.org/username": label(user.name)}
          told |= {"scheduler_extra_pod_labels": labels, "worker_extra_pod_labels": labels}
          volume = {"name": "shared", "persistentVolumeClaim": {"claimName": "ogive-shared"}}
          mounted = {"volumeMounts": [{"name": "shared", "mountPath": SHARED}]}
          tolerations = []
          if options.gpus:
              if options.image in ("", IMAGE):
                  told["image"] = f"{IMAGE}-gpu"
              gpus = {"nvidia.com/gpu": str(options.gpus)}
              tolerations = [{"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}]
              # Blocks that want a GPU go to workers that say that they have one.
              told["worker_cmd"] = ["dask", "worker", "--resources", f"GPU={options.gpus}"]
              mounted["resources"] = {"requests": gpus, "limits": gpus}
          told["worker_extra_container_config"] = mounted
          # A cluster outlives its workers, not its scheduler: that one stays with the notebooks, on nodes that last.
          told["scheduler_extra_pod_config"] = nodes("hub.jupyter.org", "user")
          told["worker_extra_pod_config"] = {**nodes("k8s.dask.org", "worker", *tolerations), "volumes": [volume]}
          return told


      c.Backend.cluster_options = Options(
          Integer("worker_cores", 2, min=1, max=16, label="cores of a worker"),
          Float("worker_memory", 8, min=1, max=64, label="memory of a worker [GiB]"),
          Integer("gpus", 0, min=0, max=1, label="GPUs of a worker"),
          String("image", "", label="image of scheduler and workers"),
          Mapping("environment", {}, label="environment of scheduler and workers"),
          handler=handler,
      )
traefik:
  service:
    # Not on the internet: users reach it from inside the cluster, or through kubectl port-forward.
    type: ClusterIP

# Values for the charts of JupyterHub (zero-to-jupyterhub) and of Dask Gateway, which is a service of the hub.
# What only you know stands in capitals; `deploy/README.md` goes through it. Secrets do not belong into this file.
jupyterhub:
  enabled: true
  hub:
    config:
      JupyterHub:
        authenticator_class: github
        # Dashboard links are whole with it, as the Dask panel of JupyterLab wants them.
        public_url: https://HUB_NAME
      GitHubOAuthenticator:
        client_id: CLIENT_ID
        oauth_callback_url: https://HUB_NAME/hub/oauth_callback
        allowed_organizations: [ORGANISATION]
        scope: [read:org]
    activeServerLimit: 40
    concurrentSpawnLimit: 16
    services:
      dask-gateway:
        display: false
        # Browsers reach the dashboards of clusters through the hub's proxy, which leads here.
        url: http://traefik-hub-dask-gateway
    # Notebooks may use the Gateway, and not the rest of what their user may.
    loadRoles:
      user:
        scopes: [self, access:services!service=dask-gateway]
      server:
        scopes: [users:activity!user, access:servers!server, access:services!service=dask-gateway]
  proxy:
    https:
      enabled: true
      hosts: [HUB_NAME]
      letsencrypt:
        contactEmail: OPERATOR_MAIL
  singleuser:
    image:
      name: REGISTRY/ogive
      tag: "0.7.0"
    # What ogive is, and where to begin.
    defaultUrl: /lab/tree/ogive/1_quickstart.ipynb
    startTimeout: 600
    # Of each user; profiles may say otherwise.
    cpu: {guarantee: 0.5, limit: 2}
    memory: {guarantee: 2G, limit: 8G}
    storage:
      capacity: 10Gi
      # A folder of all, which workers have at the same place.
      extraVolumes:
        - name: shared
          persistentVolumeClaim: {claimName: ogive-shared}
      extraVolumeMounts:
        - {name: shared, mountPath: /home/jovyan/shared}
    extraEnv:
      OGIVE_SHARED: /home/jovyan/shared
      # Room of each user for what may be deleted; let a rule of the bucket delete it after a week.
      SCRATCH_BUCKET: s3://BUCKET/scratch/$(JUPYTERHUB_USER)
      # Notebooks talk to the Gateway's own proxy, and show the token of their server.
      DASK_GATEWAY__ADDRESS: http://traefik-hub-dask-gateway/services/dask-gateway/
      DASK_GATEWAY__PROXY_ADDRESS: gateway://traefik-hub-dask-gateway:80
      DASK_GATEWAY__PUBLIC_ADDRESS: /services/dask-gateway/
      DASK_GATEWAY__AUTH__TYPE: jupyterhub
      # Schedulers and workers have the image of the notebook that starts them.
      DASK_GATEWAY__CLUSTER__OPTIONS__IMAGE: "{{JUPYTER_IMAGE_SPEC}}"
      # Not in the home: a server starts when that is full, too.
      JUPYTER_RUNTIME_DIR: /tmp/jupyter
    lifecycleHooks:
      postStart:
        exec:
          command:
            - sh
            - -c
            # Notebooks that the user lacks, whole or not at all. A file says by its name that there is no room.
            - |
              source=/opt/ogive/notebooks
              full="$HOME/THE DISK IS FULL - delete something"
              rm -f "$full"
              [ -e "$HOME/docs" ] || ln -s "$source/../docs" "$HOME/docs"  # the manual, to which the notebooks link
              for notebook in "$source"/*.ipynb; do
                mine="$HOME/ogive/$(basename "$notebook")"
                if [ -f "$notebook" ] && [ ! -s "$mine" ]; then
                  mkdir -p "$HOME/ogive" && cp "$notebook" "$mine.part" && mv "$mine.part" "$mine" || : > "$full"
                  rm -f "$mine.part"
                fi
              done
              exit 0
    # Reads and writes the bucket; see deploy/kubernetes.yaml.
    serviceAccountName: ogive
    cloudMetadata:
      # On Google's cloud the service account works through the metadata server: false there, and true below.
      blockWithIptables: true
    networkPolicy:
      egressAllowRules:
        cloudMetadataServer: false
      egress:
        # The Gateway's own proxy, through which a notebook reaches the Gateway and its schedulers.
        - to:
            - podSelector:
                matchLabels: {app.kubernetes.io/name: dask-gateway, app.kubernetes.io/component: traefik}
          ports:
            - {protocol: TCP, port: 8000}
    profileList:
      - display_name: Two cores
        description: For looking at results, and for starting clusters.
        default: true
        profile_options: &options
          image:
            display_name: Environment
            choices:
              ogive:
                display_name: ogive
                default: true
                kubespawner_override: {}
            unlisted_choice:
              enabled: true
              display_name: Another image
              display_name_in_choices: Another image, with ogive in it
              validation_regex: ^[^\s:]+(:\d+/[^\s:]+)?:[\w.-]+$
              validation_message: An image and its tag, such as REGISTRY/ogive:0.7.0
              kubespawner_override: {image: "{value}"}
      - display_name: Eight cores
        description: For runs without a cluster.
        profile_options: *options
        kubespawner_override: {cpu_guarantee: 6, cpu_limit: 8, mem_guarantee: 16G, mem_limit: 32G}
      - display_name: One GPU
        description: Only for NCC(backend="cupy"). Default runs use no GPU; take more cores for them.
        profile_options: *options
        kubespawner_override:
          image: REGISTRY/ogive:0.7.0-gpu
          cpu_guarantee: 2
          cpu_limit: 4
          mem_guarantee: 8G
          mem_limit: 16G
          extra_resource_limits: {nvidia.com/gpu: "1"}
          # This list replaces the hub's own tolerations, so it repeats them.
          tolerations:
            - {key: hub.jupyter.org/dedicated, operator: Equal, value: user, effect: NoSchedule}
            - {key: hub.jupyter.org_dedicated, operator: Equal, value: user, effect: NoSchedule}
            - {key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}
  prePuller:
    # Else the installation would wait until every node has the image with CuPy, which few operators build.
    pullProfileListImages: false
  cull:
    enabled: true
    timeout: 3600
    every: 300

dask-gateway:
  # The Gateway's proxy is then called traefik-hub-dask-gateway, whatever the name of the release.
  fullnameOverride: hub-dask-gateway
  traefik:
    service:
      # The chart's default would put the Gateway on the internet.
      type: ClusterIP
  gateway:
    prefix: /services/dask-gateway
    auth:
      type: jupyterhub
      jupyterhub:
        # Only tokens that may use this service, not every token of the hub.
        jupyterhubServiceName: dask-gateway
        # The hub's chart makes this token and keeps it in its own secret.
        apiTokenFromSecretName: hub
        apiTokenFromSecretKey: hub.services.dask-gateway.apiToken
    backend:
      # The image of the notebooks: versions must agree, and ogive checks that they do.
      image:
        name: REGISTRY/ogive
        tag: "0.7.0"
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
        IMAGE = "REGISTRY/ogive:0.7.0"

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
                # Only for users who pass resources={"GPU": 1}. Matching needs no resource.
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

apiVersion: v2
name: ogive
description: JupyterHub with Dask Gateway as its service, for ogive
version: 1.0.0
dependencies:
  - name: jupyterhub
    version: 4.4.0
    repository: https://hub.jupyter.org/helm-chart/
    condition: jupyterhub.enabled
  # The version of the client in deploy/versions.txt.
  - name: dask-gateway
    version: 2026.3.0
    repository: https://helm.dask.org/

{{- /* Makes no object. A Gateway that has neither a hub nor a password would let everybody start clusters. */}}
{{- $auth := (index .Values "dask-gateway").gateway.auth }}
{{- if and (eq $auth.type "simple") (not $auth.simple.password) }}
{{- fail "A Gateway without a hub needs a password. Fix: set dask-gateway.gateway.auth.simple.password" }}
{{- end }}

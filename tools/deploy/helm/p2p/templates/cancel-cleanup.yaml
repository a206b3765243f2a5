{{- /*
An interrupted uninstall leaves its DaemonSet, which would delete the stores of this installation.
Helm deletes it to make way for this hook of the same name, which runs on no node and is deleted in turn.
Without hooks it is an ordinary object, which replaces the DaemonSet that `helm template` of version 0.2 emitted.
*/}}
{{- $isLeft := lookup "apps/v1" "DaemonSet" .Release.Namespace "p2p-cleanup" }}
{{- if or $isLeft (not (or (include "p2p.hasHooks" .) (lookup "v1" "Secret" .Release.Namespace ""))) }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list . "p2p-cleanup") | nindent 2 }}
  {{- if $isLeft }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-cleanup}
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "p2p-cleanup") (.Values.commonLabels | default dict) | toJson }}
    spec:
      nodeSelector: {kubernetes.io/os: none}
      containers:
        - name: none
          {{- include "p2p.image" . | nindent 10 }}
{{- end }}

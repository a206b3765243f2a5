{{- /* Helm waits for a hook's Job, but not for its DaemonSet. */}}
{{- define "p2p.cleanupHook" -}}
{{ include "p2p.metadata" (list . "p2p-cleanup") }}
annotations:
  helm.sh/hook: post-delete
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
{{- $restores := or .Values.containerd.setup (include "p2p.deletesStores" .) }}
{{- if and (include "p2p.hasHooks" .) (or $restores .Values.models) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "p2p.cleanupHook" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "p2p.cleanupHook" . | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [p2p-cleanup], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "p2p.cleanupHook" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-cleanup}
subjects:
  - {kind: ServiceAccount, name: p2p-cleanup, namespace: {{ quote .Release.Namespace }}}
{{- if .Values.models }}
{{- $hook := omit (include "p2p.cleanupHook" . | fromYaml) "namespace" }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{ toJson $hook }}
rules: # to remove the models' labels
  - {apiGroups: [""], resources: [nodes], verbs: [list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{ toJson $hook }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-cleanup}
subjects:
  - {kind: ServiceAccount, name: p2p-cleanup, namespace: {{ quote .Release.Namespace }}}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "p2p.metadata" (list . "p2p-await-cleanup") | nindent 2 }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-weight: "1"
    helm.sh/hook-output-log-policy: hook-succeeded,hook-failed
spec:
  backoffLimit: 6
  activeDeadlineSeconds: {{ add .Values.uninstallTimeoutSeconds 150 }} # for a second pod, or an image that cannot be pulled
  ttlSecondsAfterFinished: 3600 # older versions of Helm do not print the log
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ "p2p-await-cleanup") | nindent 8 }}
    spec:
      {{- include "p2p.pod" . | nindent 6 }}
      serviceAccountName: p2p-cleanup
      restartPolicy: Never
      nodeSelector: {{ toJson .Values.tracker.nodeSelector }}
      {{- with .Values.controller.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      # If this pod lands on a node that has just failed, it is replaced as soon as that is known.
      terminationGracePeriodSeconds: 0
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 0}
        {{- range .Values.tracker.tolerations }}
        - {{ toJson . }}
        {{- end }}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: await
          {{- include "p2p.image" . | nindent 10 }}
          {{- $settings := dict "credentials" "/credentials" "timeout" (int .Values.uninstallTimeoutSeconds) "edits_nodes" (not (empty .Values.models)) }}
          {{- $_ := set $settings "pods" (printf "/api/v1/namespaces/%s/pods" .Release.Namespace) }}
          {{- $_ := set $settings "cleanup" (empty $restores | ternary "" (printf "/apis/apps/v1/namespaces/%s/daemonsets/p2p-cleanup" .Release.Namespace)) }}
          args: [{{ include "p2p.role" (list "uninstall" $settings) }}]
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        {{- include "p2p.credentialsVolume" . | nindent 8 }}
{{- end }}

{{- if and .Values.mirror.enabled .Values.containerd.setup }}
{{- $layout := include "p2p.containerd" . | fromJson }}
{{- $restarts := and $layout.editsConfig .Values.containerd.restart }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list . "p2p-containerd") | nindent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-containerd}
  updateStrategy:
    rollingUpdate: {maxUnavailable: {{ .Values.agent.maxUnavailable }}}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" "p2p-containerd" | nindent 8 }}
    spec:
      {{- include "p2p.nodePod" . | nindent 6 }}
      {{- with .Values.agent.nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      {{- with .Values.priorityClass.name }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if $restarts }}
      hostPID: true # to run the node's systemctl
      {{- end }}
      {{- if .Values.startupTaint }}
      serviceAccountName: p2p-containerd
      {{- end }}
      containers:
        - name: setup
          {{- include "p2p.image" . | nindent 10 }}
          {{- include "p2p.script" (empty .Values.startupTaint | ternary (list . "containerd.sh") (list . "api.sh" "taint.sh" "containerd.sh")) | nindent 10 }}
          args: [
            {{ range $layout.flags }}{{ quote . }}, {{ end }}--mirror, "127.0.0.1:{{ .Values.agent.ports.mirror }}",
            --registry, {{ include "p2p.registries" . }}]
          env:
            - {name: NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: METRICS_PORT, value: {{ quote .Values.agent.ports.metrics }}}
            - {name: EXPECTED, value: {{ print "/host" $layout.expected | quote }}}
            - {name: RESTART, value: {{ quote $restarts }}}
            - {name: REPORT, value: /state/status}
            {{- with .Values.startupTaint }}
            - {name: STARTUP_TAINT, value: {{ quote . }}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: CREDENTIALS, value: /credentials}
            {{- end }}
          ports: # reserved for the agent's mirror; p2p-cleanup waits until it is free
            - {containerPort: {{ .Values.agent.ports.mirror }}, hostPort: {{ .Values.agent.ports.mirror }}}
          readinessProbe: # the problem appears in the pod's events
            exec: {command: [sh, -c, "grep -qx ok /state/status || ! cat /state/status"]}
            timeoutSeconds: 5
          {{- include "p2p.smallResources" . | nindent 10 }}
          {{- if $restarts }}
          securityContext: {runAsUser: 0, privileged: true, readOnlyRootFilesystem: true}
          {{- else }}
          {{- include "p2p.root" list | nindent 10 }}
          {{- end }}
          volumeMounts:
            - {name: state, mountPath: /state}
            {{- if .Values.startupTaint }}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- end }}
            {{- range $index, $folder := $layout.folders }}
            - {name: containerd-{{ $index }}, mountPath: {{ print "/host" $folder | quote }}}
            {{- end }}
            {{- if $layout.editsConfig }}
            - {name: run, mountPath: /host/run/containerd, readOnly: true} # the age of the socket shows when containerd started
            {{- end }}
      volumes:
        - name: state
          emptyDir: {}
        {{- range $index, $folder := $layout.folders }}
        - name: containerd-{{ $index }}
          hostPath: {path: {{ quote $folder }}, type: DirectoryOrCreate}
        {{- end }}
        {{- if $layout.editsConfig }}
        - name: run
          hostPath: {path: /run/containerd, type: DirectoryOrCreate}
        {{- end }}
{{- if .Values.startupTaint }}
        {{- include "p2p.credentialsVolume" . | nindent 8 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "p2p.metadata" (list . "p2p-containerd") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2p-containerd
  labels:
    {{- include "p2p.labels" "p2p-containerd" | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2p-containerd
  labels:
    {{- include "p2p.labels" "p2p-containerd" | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-containerd}
subjects:
  - {kind: ServiceAccount, name: p2p-containerd, namespace: {{ quote .Release.Namespace }}}
{{- end }}
{{- end }}

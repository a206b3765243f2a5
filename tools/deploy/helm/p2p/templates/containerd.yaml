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
  updateStrategy: {{ .Values.containerd.updateStrategy | default (dict "rollingUpdate" (pick .Values.agent "maxUnavailable")) | toJson }}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ "p2p-containerd" .Values.containerd.podLabels) | nindent 8 }}
    spec:
      {{- include "p2p.nodePod" . | nindent 6 }}
      {{- with include "p2p.affinityBesideAgents" (list . .Values.containerd.affinity) | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with .Values.priorityClass.name }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if $restarts }}
      hostPID: true # to run the node's systemctl
      {{- end }}
      serviceAccountName: default # if this were left out, the API server would keep an earlier name
      containers:
        - name: setup
          {{- include "p2p.image" . | nindent 10 }}
          {{- $settings := dict "root" "/host" "expected" $layout.expected "restarts" $restarts "socket" "/run/p2p/agent.sock" "report" "/state/status" "started" "/state/started" }}
          args: [{{ include "p2p.role" (list "containerd" $settings $layout.flags) }},
            --mirror, "127.0.0.1:{{ .Values.agent.ports.mirror }}", --registry, {{ include "p2p.registries" . }}]
          ports: # reserved for the agent's mirror; p2p-cleanup waits until it is free
            - {containerPort: {{ .Values.agent.ports.mirror }}, hostPort: {{ .Values.agent.ports.mirror }}}
          startupProbe: # the controller removes startupTaint once this has passed
            exec: {command: [sh, -c, "test -e /state/started || ! cat /state/status"]}
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 100000000 # a restart of this container could restart containerd again
          readinessProbe:
            {{- include "p2p.reportProbe" . | nindent 12 }}
          resources: {{ toJson .Values.containerd.resources }}
          {{- if $restarts }}
          securityContext: {runAsUser: 0, privileged: true, readOnlyRootFilesystem: true}
          {{- else }}
          {{- include "p2p.root" list | nindent 10 }}
          {{- end }}
          volumeMounts:
            - {name: state, mountPath: /state}
            - {name: socket, mountPath: /run/p2p, readOnly: true}
            {{- range $index, $folder := $layout.folders }}
            - {name: containerd-{{ $index }}, mountPath: {{ print "/host" $folder | quote }}}
            {{- end }}
            {{- if $layout.editsConfig }}
            - {name: run, mountPath: /host/run/containerd, readOnly: true} # the age of the socket shows when containerd started
            {{- end }}
            {{- range .Values.containerd.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: state
          emptyDir: {}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        {{- range $index, $folder := $layout.folders }}
        - name: containerd-{{ $index }}
          hostPath: {path: {{ quote $folder }}, type: DirectoryOrCreate}
        {{- end }}
        {{- if $layout.editsConfig }}
        - name: run
          hostPath: {path: /run/containerd, type: DirectoryOrCreate}
        {{- end }}
        {{- range .Values.containerd.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}

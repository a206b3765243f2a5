{{- $layout := include "p2p.containerd" . | fromJson }}
{{- $undoes := .Values.containerd.setup }}
{{- $deletes := include "p2p.deletesStores" . }}
{{- if and (include "p2p.hasHooks" .) (or $undoes $deletes) }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list . "p2p-cleanup") | nindent 2 }}
  annotations:
    helm.sh/hook: post-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-cleanup}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ "p2p-cleanup") | nindent 8 }}
    spec:
      {{- include "p2p.nodePod" . | nindent 6 }}
      terminationGracePeriodSeconds: 1
      {{- with include "p2p.affinityBesideAgents" (list .) | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      initContainers:
        {{- if $undoes }}
        - name: containerd
          {{- include "p2p.image" . | nindent 10 }}
          args: {{ concat (list "images" "setup" "--undo") $layout.flags | toJson }}
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.root" list | nindent 10 }}
          volumeMounts:
            {{- range $index, $folder := $layout.folders }}
            - {name: containerd-{{ $index }}, mountPath: {{ print "/host" $folder | quote }}}
            {{- end }}
        {{- end }}
        {{- if $deletes }}
        - name: store
          {{- include "p2p.image" . | nindent 10 }}
          command: [rm, -rf, --one-file-system, /var/lib/p2p/store, /var/lib/p2p/state, /var/lib/p2p/claims]
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.root" (list "DAC_OVERRIDE" "FOWNER") | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
        {{- end }}
      containers:
        - name: done
          {{- include "p2p.image" . | nindent 10 }}
          command: [sleep, infinity]
          ports: # these keep the pod off a node until its p2p-agent and p2p-containerd have ended
            - {containerPort: {{ .Values.agent.ports.peers }}, hostPort: {{ .Values.agent.ports.peers }}}
            {{- if and $undoes .Values.mirror.enabled }}
            - {containerPort: {{ .Values.agent.ports.mirror }}, hostPort: {{ .Values.agent.ports.mirror }}}
            {{- end }}
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
      volumes:
        {{- if $undoes }}
        {{- range $index, $folder := $layout.folders }}
        - name: containerd-{{ $index }}
          hostPath: {path: {{ quote $folder }}, type: DirectoryOrCreate}
        {{- end }}
        {{- end }}
        {{- if $deletes }}
        - name: state
          hostPath: {path: {{ quote .Values.store.path }}, type: DirectoryOrCreate}
        {{- end }}
{{- end }}

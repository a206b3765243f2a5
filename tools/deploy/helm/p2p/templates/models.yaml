{{- define "p2p.modelVolumes" -}}
    volumeMounts:
      - {name: store, mountPath: /var/lib/p2p} # one mount, since hard links cannot cross two
      - {name: socket, mountPath: /run/p2p}
      - {name: state, mountPath: /state}
volumes:
  - name: store
    hostPath: {path: {{ quote .Values.store.path }}, type: DirectoryOrCreate}
  - name: socket
    hostPath: {path: /run/p2p, type: DirectoryOrCreate}
  - name: state
    emptyDir: {}
{{- with .Values.agent.nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{- with .Values.priorityClass.name }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}
{{- $names := list }}
{{- range $model := .Values.models }}
{{- if has .name $names }}{{ fail (printf "models: the name %s is used twice" .name) }}{{ end }}
{{- if not (or .source .secret) }}{{ fail (printf "models: %s needs a source, or a secret with the key P2P_LINK" .name) }}{{ end }}
{{- $names = append $names .name }}
{{- $name := print "p2p-model-" .name }}
{{- $selector := merge (dict) (.nodeSelector | default dict) ($.Values.agent.nodeSelector | default dict) (dict "kubernetes.io/os" "linux") }}
{{- $values := deepCopy $.Values }}
{{- $_ := set $values.agent "nodeSelector" $selector }}
{{- $identity := and .serviceAccount .source | default "" }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list $ $name) | nindent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 100%} # nodes that fetch together share the work, and no workload depends on this pod
  template:
    metadata:
      labels:
        {{- include "p2p.labels" $name | nindent 8 }}
        {{- if regexMatch "^(az|abfs|wasb|https://[a-z0-9]+[.](blob|dfs)[.]core[.])" $identity }}
        azure.workload.identity/use: "true"
        {{- end }}
    spec:
      {{- /* On GKE, a pod in the host network gets the identity of its node. */}}
      {{- include "p2p.nodePod" (dict "Values" $values "usesPodNetwork" (regexMatch "^gc?s://" $identity)) | nindent 6 }}
      {{- with .serviceAccount }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      dnsPolicy: ClusterFirstWithHostNet
      containers:
        - name: model
          {{- include "p2p.image" $ | nindent 10 }}
          {{- include "p2p.script" (list $ "model.sh") | nindent 10 }}
          args: {{ toStrings (.extraArgs | default list) | toJson }}
          {{- with .secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          env:
            {{- with .source }}
            - {name: P2P_LINK, value: {{ quote . }}}
            {{- end }}
            - {name: MODEL, value: {{ quote .name }}}
            - {name: REFRESH, value: {{ .refreshSeconds | default 600 | int | quote }}}
            - {name: CLAIMS, value: /var/lib/p2p/claims}
            - {name: READY, value: /state/ready}
            - {name: P2P_AGENT, value: /run/p2p/agent.sock}
            - {name: XDG_STATE_HOME, value: /state}
          readinessProbe:
            exec: {command: [test, -e, /state/ready]}
          resources:
            requests: {cpu: 1m, memory: 16Mi}
            limits: {memory: 512Mi}
          {{- include "p2p.unprivileged" $ | nindent 10 }}
          {{ include "p2p.modelVolumes" $ | indent 6 | trim }}
{{- range $namespace := .namespaces | default (list "default") }}
{{- $volume := printf "%s.%s" $name $namespace }}
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $volume }}
  labels:
    {{- include "p2p.labels" $name | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {storage: 1Gi} # required, but not enforced
  storageClassName: ""
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote $namespace }}, name: {{ quote $model.name }}}
  # Unlike a hostPath, it stays the same folder when a container restarts, and is read-only whatever the pod asks for.
  local: {path: {{ printf "%s/claims/%s" $.Values.store.path $model.name | quote }}}
  mountOptions: [ro]
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions:
            {{- range $key, $value := $selector }}
            - {key: {{ quote $key }}, operator: In, values: [{{ quote $value }}]}
            {{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ quote $model.name }}
  namespace: {{ quote $namespace }}
  labels:
    {{- include "p2p.labels" $name | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Gi}}
  storageClassName: ""
  volumeName: {{ $volume }}
{{- end }}
{{- end }}
{{- /* It stays after the last model, to delete that one too. */}}
{{- if or $names (lookup "apps/v1" "DaemonSet" .Release.Namespace "p2p-collector") }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list . "p2p-collector") | nindent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-collector}
  updateStrategy:
    rollingUpdate: {maxUnavailable: 100%}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" "p2p-collector" | nindent 8 }}
    spec:
      {{- include "p2p.nodePod" . | nindent 6 }}
      hostPID: true # to see which versions are mounted
      containers:
        - name: collector
          {{- include "p2p.image" . | nindent 10 }}
          {{- include "p2p.script" (list . "collect-models.sh") | nindent 10 }}
          args: {{ toJson $names }}
          env:
            - {name: CLAIMS, value: /var/lib/p2p/claims}
            - {name: STATE, value: /state}
            - {name: P2P_AGENT, value: /run/p2p/agent.sock}
          {{- include "p2p.smallResources" . | nindent 10 }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          {{ include "p2p.modelVolumes" . | indent 6 | trim }}
{{- end }}

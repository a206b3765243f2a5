{{- $names := list }}
{{- range $model := .Values.models }}
{{- if has .name $names }}{{ fail (printf "models: the name %s is used twice" .name) }}{{ end }}
{{- if not (or .source .secret) }}{{ fail (printf "models: %s needs a source, or a secret with the key P2P_LINK" .name) }}{{ end }}
{{- $names = append $names .name }}
{{- $name := print "p2p-model-" .name }}
{{- $values := deepCopy $.Values }}
{{- $_ := set $values.agent "nodeSelector" (include "p2p.modelSelector" (list $ $model) | fromJson) }}
{{- $identity := and .serviceAccount .source | default "" }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list $ $name) | nindent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  # By default all at once: nodes that fetch together share the work, and no workload depends on this pod.
  updateStrategy: {{ .updateStrategy | default (dict "rollingUpdate" (dict "maxUnavailable" "100%")) | toJson }}
  template:
    metadata:
      labels:
        {{- $usesAzure := regexMatch "^(az|abfs|wasb|https://[a-z0-9]+[.](blob|dfs)[.]core[.])" $identity }}
        {{- include "p2p.labels" (list $ $name ($usesAzure | ternary (dict "azure.workload.identity/use" "true") dict) .podLabels) | nindent 8 }}
    spec:
      {{- /* On GKE, a pod in the host network gets the identity of its node. */}}
      {{- include "p2p.nodePod" (dict "Values" $values "usesPodNetwork" (regexMatch "^gc?s://" $identity)) | nindent 6 }}
      serviceAccountName: {{ .serviceAccount | default "default" | quote }} # if this were left out, the API server would keep an earlier name
      {{- with include "p2p.affinityBesideAgents" (list $ .affinity) | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with $.Values.priorityClass.name }}
      priorityClassName: {{ quote . }}
      {{- end }}
      dnsPolicy: ClusterFirstWithHostNet
      containers:
        - name: model
          {{- include "p2p.image" $ | nindent 10 }}
          {{- $settings := dict "name" .name "refresh" (.refreshSeconds | default 600 | int) "root" "/var/lib/p2p" "socket" "/run/p2p/agent.sock" "report" "/state/status" }}
          {{- if .refreshSeconds }}
          {{- $_ := set $settings "refreshes_prefix" true }}
          {{- end }}
          {{- if .secret }}
          {{- $_ := merge $settings (dict "secret" "/secret" "fixed" (list "P2P_AGENT" "XDG_STATE_HOME" (and .source "P2P_LINK") | compact)) }}
          {{- end }}
          args: [{{ include "p2p.role" (list "model" $settings (.extraArgs | default list)) }}]
          {{- with .secret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          env:
            {{- with .source }}
            - {name: P2P_LINK, value: {{ quote . }}}
            {{- end }}
            - {name: P2P_AGENT, value: /run/p2p/agent.sock}
            - {name: XDG_STATE_HOME, value: /state}
          readinessProbe:
            {{- include "p2p.reportProbe" $ | nindent 12 }}
            periodSeconds: 5
            failureThreshold: 1
          {{- /* A ResourceQuota rejects a container without resources. */}}
          resources: {{ .resources | default (dict "requests" (dict "cpu" "1m" "memory" "16Mi") "limits" (dict "memory" "512Mi")) | toJson }}
          {{- include "p2p.unprivileged" $ | nindent 10 }}
          volumeMounts:
            - {name: store, mountPath: /var/lib/p2p} # one mount, since hard links cannot cross two
            - {name: socket, mountPath: /run/p2p}
            - {name: state, mountPath: /state}
            {{- if .secret }}
            - {name: secret, mountPath: /secret, readOnly: true} # unlike the variables, it follows a rotation
            {{- end }}
            {{- range .extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- with .secret }}
        - name: secret
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        - name: store
          hostPath: {path: {{ quote $.Values.store.path }}, type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        - name: state
          emptyDir: {}
        {{- range .extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
---
# Tells the agents' pods which models to keep. Unlike an argument, it changes without a restart.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "p2p.metadata" (list . "p2p-models") | nindent 2 }}
data:
  names: {{ join "," $names | quote }}

{{- $persistence := .Values.tracker.persistence }}
{{- range $name := include "p2p.trackers" . | fromJsonArray }}
{{- $namespace := $.Release.Namespace }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "p2p.metadata" (list $ $name) | nindent 2 }}
spec:
  replicas: 1 # pods behind one Service would each know only some of the agents
  {{- if $.Values.tracker.updateStrategy }}
  strategy: {{ toJson $.Values.tracker.updateStrategy }}
  {{- else if $persistence.enabled }}
  # The old pod has to release the volume first. Server-side apply cannot switch an existing Deployment to Recreate.
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ $name (dict "app.kubernetes.io/component" "tracker") $.Values.tracker.podLabels) | nindent 8 }}
      annotations:
        {{- merge (dict) $.Values.tracker.podAnnotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9090") | toYaml | nindent 8 }}
    spec:
      {{- include "p2p.pod" $ | nindent 6 }}
      {{- with $.Values.priorityClass.name }}
      priorityClassName: {{ quote . }}
      {{- end }}
      nodeSelector: {{ toJson $.Values.tracker.nodeSelector }}
      {{- with $.Values.tracker.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      affinity:
        {{- range $kind, $rules := $.Values.tracker.affinity }}
        {{ $kind }}: {{ toJson $rules }}
        {{- end }}
        {{- if not (hasKey ($.Values.tracker.affinity | default dict) "podAntiAffinity") }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/part-of: p2p, app.kubernetes.io/component: tracker}
        {{- end }}
      securityContext:
        fsGroup: 10001 # for the key and the state
        {{- if $persistence.enabled }}
        fsGroupChangePolicy: OnRootMismatch # keeps the modes of the tracker's files
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tracker
          {{- include "p2p.image" $ | nindent 10 }}
          args: [
            tracker, --listen, ":7000", --metrics, ":9090", --http, "127.0.0.1:9091",
            --http-host, "{{ $name }},{{ $name }}.{{ $namespace }},{{ $name }}.{{ $namespace }}.svc,{{ $name }}.{{ $namespace }}.svc.{{ $.Values.clusterDomain }}",
            {{- with $.Values.operators }}
            --operators, {{ join "," . | quote }},
            {{- end }}
            {{- range $.Values.tracker.extraArgs }}
            {{ quote . }},
            {{- end }}
            --cluster-key, /etc/p2p/cluster.key, --log-format, json]
          env:
            - {name: XDG_STATE_HOME, value: /state}
          ports:
            - {name: tracker, containerPort: 7000}
            - {name: metrics, containerPort: 9090}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
          resources: {{ toJson $.Values.tracker.resources }}
          {{- include "p2p.unprivileged" $ | nindent 10 }}
          volumeMounts:
            - {name: key, mountPath: /etc/p2p, readOnly: true}
            - {name: state, mountPath: /state}
            {{- range $.Values.tracker.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: key
          secret: {secretName: {{ include "p2p.keySecret" $ }}, defaultMode: 0440}
        - name: state # replica requests and names
          {{- if $persistence.enabled }}
          persistentVolumeClaim: {claimName: {{ $name }}}
          {{- else }}
          emptyDir: {}
          {{- end }}
        {{- range $.Values.tracker.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- if $persistence.enabled }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "p2p.metadata" (list $ $name) | nindent 2 }}
  {{- if not (include "p2p.deletesStores" $) }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  accessModes: [ReadWriteOnce]
  {{- /* A class that the values no longer name cannot be removed. */}}
  {{- with $persistence.storageClass | default (dig "spec" "storageClassName" "" (lookup "v1" "PersistentVolumeClaim" $namespace $name)) }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ $persistence.size | default "1Gi" | quote }}}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "p2p.metadata" (list $ $name) | nindent 2 }}
spec:
  selector: {app.kubernetes.io/name: {{ $name }}}
  ports:
    - {name: tracker, port: 7000, targetPort: tracker}
    - {name: metrics, port: 9090, targetPort: metrics}
{{- end }}

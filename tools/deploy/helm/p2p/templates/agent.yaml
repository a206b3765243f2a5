{{- $ports := .Values.agent.ports }}
{{- $store := .Values.store }}
{{- $replicaSpace := toString $store.replicaSpace }}
{{- if not $replicaSpace }}
{{- $number := regexFind "^[0-9.]+" $store.maxSize }}
{{- $replicaSpace = printf "%v%s" (divf $number 5) (trimPrefix $number $store.maxSize) }}
{{- end }}
{{- $trackers := .Values.tracker.external }}
{{- range include "p2p.trackers" . | fromJsonArray }}
{{- $trackers = append $trackers (printf "%s.%s.svc:7000" . $.Release.Namespace) }}
{{- end }}
{{- if not $trackers }}{{ fail "agents need a tracker: set tracker.count or tracker.external" }}{{ end }}
{{- $annotations := dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString $ports.metrics) }}
{{- $drains := include "p2p.drains" . | empty | not }}
{{- $drainSeconds := int .Values.agent.drain.timeoutSeconds }}
{{- $readsNode := or .Values.zoneLabel $drains }}
{{- $criticalFree := toString $store.criticalFree }}
{{- if not $criticalFree }}
{{- $number := regexFind "^[0-9.]+" (toString $store.minFree) }}
{{- $criticalFree = printf "%s%s" (regexReplaceAll "\\.?0+$" (printf "%.2f" (mulf $number 0.6)) "") (trimPrefix $number (toString $store.minFree)) }}
{{- end }}
{{- $readsPods := and .Values.mirror.enabled $store.keepRunningImages }}
{{- $node := dict "root" "/var/lib/p2p" "socket" "/run/p2p/agent.sock" "credentials" (empty $readsNode | ternary "" "/credentials") "drain_timeout" ($drains | ternary $drainSeconds 0) }}
{{- $zone := dict "zone_label" .Values.zoneLabel "config" "/config/agent.toml" }}
{{- $setsZone := list .Values.agent.extraArgs .Values.agent.extraEnv | toJson | regexMatch "\"--zone[\"=]|\"P2P_(AGENT_)?ZONE\"" }}
{{- if $drains }}
{{- $_ := set $annotations "cluster-autoscaler.kubernetes.io/enable-ds-eviction" "true" }}
{{- end }}
{{- with .Values.caCertificates }}
{{- $_ := set $annotations "checksum/ca-certificates" (sha256sum .) }}
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  {{- include "p2p.metadata" (list . "p2p-agent") | nindent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-agent}
  updateStrategy: {{ .Values.agent.updateStrategy | default (dict "rollingUpdate" (pick .Values.agent "maxUnavailable")) | toJson }}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ "p2p-agent" .Values.agent.podLabels) | nindent 8 }}
      annotations:
        {{- merge (dict) .Values.agent.podAnnotations $annotations | toYaml | nindent 8 }}
        kubectl.kubernetes.io/default-container: agent
    spec:
      {{- include "p2p.nodePod" . | nindent 6 }}
      {{- with include "p2p.affinityBesideAgents" (list . (omit (.Values.agent.affinity | default dict) "nodeAffinity")) | fromJson }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with .Values.priorityClass.name }}
      priorityClassName: {{ quote . }}
      {{- end }}
      serviceAccountName: p2p-agent
      dnsPolicy: ClusterFirstWithHostNet
      # The preStop hook, if there is one, and 25 s in which the agent hands over last copies and finishes uploads.
      terminationGracePeriodSeconds: {{ $drains | ternary (add $drainSeconds 45) 30 }}
      initContainers:
        - name: owner
          {{- include "p2p.image" . | nindent 10 }}
          command: [sh, -c, "chown 10001:10001 /var/lib/p2p /run/p2p && chmod 750 /var/lib/p2p"]
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.root" (list "CHOWN" "FOWNER") | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
        - name: prepare
          {{- include "p2p.image" . | nindent 10 }}
          {{- $files := list "/etc/ssl/certs/ca-certificates.crt" "/certificates/ca.crt" "/host/etc/ssl/certs/ca-certificates.crt" "/host/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem" }}
          args: [{{ include "p2p.role" (list "prepare" (merge (dict "certificates" $files "bundle" "/config/ca.crt") $zone (pick $node "credentials"))) }}]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          {{- include "p2p.helperResources" . | nindent 10 }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /config}
            {{- if .Values.zoneLabel }}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- end }}
            {{- if .Values.trustNodeCertificates }}
            - {name: etc, mountPath: /host/etc, readOnly: true}
            {{- end }}
            {{- if .Values.caCertificates }}
            - {name: certificates, mountPath: /certificates, readOnly: true}
            {{- end }}
      containers:
        - name: agent
          {{- include "p2p.image" . | nindent 10 }}
          args: [
            agent, --store, /var/lib/p2p/store, --socket, /run/p2p/agent.sock,
            --max-size, {{ quote $store.maxSize }}, --max-idle, {{ quote $store.maxIdle }}, --min-free, {{ quote $store.minFree }}, --replica-space, {{ quote $replicaSpace }},
            --min-size, {{ quote $store.minSize }}, --critical-free, {{ quote $criticalFree }},
            --listen, ":{{ $ports.peers }}", --advertise, "[$(NODE_ADDRESS)]:{{ $ports.peers }}", --metrics, "[$(NODE_ADDRESS)]:{{ $ports.metrics }}",
            --tracker, {{ join "," $trackers | quote }},
            {{- if .Values.zoneLabel }}
            --config, /config/agent.toml,
            {{- end }}
            {{- if .Values.grants.enabled }}
            --grants, "[$(NODE_ADDRESS)]:{{ $ports.grants }}",
            {{- if not .Values.grants.legacy }}
            --no-legacy-grants,
            {{- end }}
            {{- end }}
            {{- if .Values.mirror.enabled }}
            --images, "127.0.0.1:{{ $ports.mirror }}",
            --registry, {{ include "p2p.registries" . }},
            {{- range .Values.servePrivate }}
            --serve-private, {{ quote . }},
            {{- end }}
            {{- end }}
            {{- range .Values.uniformAccess }}
            --uniform-access, {{ quote . }},
            {{- end }}
            {{- with .Values.operators }}
            --operators, {{ join "," . | quote }},
            {{- end }}
            {{- range .Values.agent.extraArgs }}
            {{ quote . }},
            {{- end }}
            --cluster-key, /etc/p2p/cluster.key, --log-format, json]
          env:
            - {name: NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: XDG_STATE_HOME, value: /var/lib/p2p/state}
            {{- if not (.Values.agent.extraEnv | toJson | contains "\"TMPDIR\"") }}
            - {name: TMPDIR, value: /var/lib/p2p} # for the archive of an import
            {{- end }}
            - {name: SSL_CERT_FILE, value: /config/ca.crt}
            {{- if $drains }}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            {{- end }}
            {{- with .Values.proxy.https }}
            - {name: https_proxy, value: {{ quote . }}}
            {{- end }}
            {{- with .Values.proxy.http }}
            - {name: http_proxy, value: {{ quote . }}}
            {{- end }}
            - name: no_proxy
              value: {{ concat (list "localhost" "127.0.0.1" "::1" "$(NODE_ADDRESS)" ".svc" (print "." .Values.clusterDomain)) .Values.proxy.noProxy | join "," | quote }}
            {{- range .Values.agent.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: peers, containerPort: {{ $ports.peers }}, hostPort: {{ $ports.peers }}}
            - {name: metrics, containerPort: {{ $ports.metrics }}, hostPort: {{ $ports.metrics }}}
            {{- if .Values.grants.enabled }}
            - {name: grants, containerPort: {{ $ports.grants }}, hostPort: {{ $ports.grants }}}
            {{- end }}
          {{- if $drains }}
          lifecycle:
            preStop:
              exec:
                command: [p2p, {{ include "p2p.role" (list "pre-stop" $node) }}]
          {{- end }}
          startupProbe: # a large store on a slow disk may take minutes to open
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 30 # a hung agent does not get the time for a drain
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          resources: {{ toJson .Values.agent.resources }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
            - {name: key, mountPath: /etc/p2p, readOnly: true}
            - {name: config, mountPath: /config, readOnly: true}
            {{- if $drains }}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- end }}
            {{- range .Values.agent.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        - name: node
          {{- include "p2p.image" . | nindent 10 }}
          {{- $own := dict "report" "/state/status" "proc" "/host/proc" "models" "/models/names" "follows_zone" (and (not $setsZone) (not (empty .Values.zoneLabel))) }}
          {{- if $readsPods }}
          {{- $_ := set $own "pod_credentials" "/credentials" }}
          {{- end }}
          args: [--log-format, json, {{ include "p2p.role" (list "node" (merge $own $node $zone)) }}]
          env:
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: XDG_STATE_HOME, value: /state} # the default lies in store.path
          readinessProbe:
            {{- include "p2p.reportProbe" . | nindent 12 }}
          resources: {{ toJson .Values.agent.nodeResources }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/p2p}
            - {name: socket, mountPath: /run/p2p}
            - {name: config, mountPath: /config}
            - {name: report, mountPath: /state}
            - {name: models, mountPath: /models, readOnly: true}
            - {name: proc, mountPath: /host/proc, readOnly: true} # shows which versions of models are mounted
            {{- if or $readsNode $readsPods }}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- end }}
      volumes:
        - name: state
          hostPath: {path: {{ quote $store.path }}, type: DirectoryOrCreate}
        - name: socket
          hostPath: {path: /run/p2p, type: DirectoryOrCreate}
        - name: key
          secret: {secretName: {{ include "p2p.keySecret" . }}, defaultMode: 0440}
        - name: config
          emptyDir: {}
        - name: report
          emptyDir: {}
        - name: models
          configMap: {name: p2p-models, optional: true}
        - name: proc
          hostPath: {path: /proc, type: Directory}
        {{- if or $readsNode $readsPods }}
        {{- include "p2p.credentialsVolume" . | nindent 8 }}
        {{- end }}
        {{- if .Values.trustNodeCertificates }}
        - name: etc
          hostPath: {path: /etc, type: Directory}
        {{- end }}
        {{- if .Values.caCertificates }}
        - name: certificates
          configMap: {name: p2p-certificates}
        {{- end }}
        {{- range .Values.agent.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "p2p.metadata" (list . "p2p-agent") | nindent 2 }}
{{- if or $readsNode $readsPods }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2p-agent
  labels:
    {{- include "p2p.labels" (list $ "p2p-agent") | nindent 4 }}
rules:
  {{- if $readsNode }}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  {{- end }}
  {{- if $readsPods }}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]} # RBAC cannot limit this to the pods of one node
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2p-agent
  labels:
    {{- include "p2p.labels" (list $ "p2p-agent") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-agent}
subjects:
  - {kind: ServiceAccount, name: p2p-agent, namespace: {{ quote .Release.Namespace }}}
{{- end }}
{{- with .Values.caCertificates }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "p2p.metadata" (list $ "p2p-certificates") | nindent 2 }}
data:
  ca.crt: {{ toJson . }}
{{- end }}

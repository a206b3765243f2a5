{{- /* Labels must also go after the last model, so it edits nodes wherever the chart reads nodes or creates a PriorityClass. */}}
{{- $editsNodes := or .Values.models .Values.startupTaint .Values.zoneLabel (include "p2p.drains" .) .Values.priorityClass.create | empty | not }}
{{- $namespace := .Release.Namespace }}
{{- $controller := .Values.controller }}
{{- $objects := list }}
{{- $rules := list }}
{{- $clusterRules := list (dict "apiGroups" (list "") "resources" (list "nodes") "verbs" (list "list" "watch" "patch")) }}
{{- range include "p2p.objects" (list . "agent" "containerd" "models" "monitoring" "priorityclass" "tracker") | fromJsonArray }}
{{- if not (hasPrefix "rbac." .apiVersion) }}
{{- $resource := print (lower .kind) (hasSuffix "s" .kind | ternary "es" "s") }}
{{- $isCore := eq .apiVersion "v1" }}
{{- $rule := dict "apiGroups" (list ($isCore | ternary "" (dir .apiVersion))) "resources" (list $resource) "resourceNames" (list .metadata.name) "verbs" (list "get") }}
{{- if .metadata.namespace }}
{{- $rules = append $rules $rule }}
{{- $resource = printf "namespaces/%s/%s" $namespace $resource }}
{{- else }}
{{- $clusterRules = append $clusterRules $rule }}
{{- end }}
{{- /* Keys that an edit or a failed upgrade has added to these outlast later upgrades. Other fields may have a policy's changes. */}}
{{- $fields := dict }}
{{- if eq .kind "Service" }}{{ $fields = dict "spec.selector" .spec.selector }}{{ end }}
{{- if eq .kind "DaemonSet" }}
{{- $fields = dict "spec.template.spec.nodeSelector" .spec.template.spec.nodeSelector }}
{{- if not .spec.template.spec.affinity }}{{ $_ := set $fields "spec.template.spec.affinity" dict }}{{ end }}
{{- end }}
{{- $hashes := dict }}
{{- $images := dict }}
{{- range $list, $containers := pick (dig "spec" "template" "spec" dict .) "containers" "initContainers" }}
{{- range $containers }}
{{- $_ := set $images (printf "%s.%s.image" $list .name) .image }}
{{- if eq .name "model" }}
{{- $source := "" }}
{{- range .env }}{{ if eq .name "P2P_LINK" }}{{ $source = .value }}{{ end }}{{ end }}
{{- $_ := set $hashes "containers.model.env.P2P_LINK.value" (sha256sum $source | trunc 16) }}
{{- end }}
{{- end }}
{{- end }}
{{- $path := printf "/%s/%s/%s/%s" ($isCore | ternary "api" "apis") .apiVersion $resource .metadata.name }}
{{- $objects = append $objects (dict "title" (print .kind " " .metadata.name) "path" $path "fields" $fields "hashes" $hashes "images" $images) }}
{{- end }}
{{- end }}
{{- $models := list }}
{{- range .Values.models }}{{ $models = append $models (include "p2p.modelVolume" (list $ .) | fromJson) }}{{ end }}
{{- $settings := dict "models" $models "objects" $objects "startup_taint" (.Values.startupTaint | default "") "edits_nodes" $editsNodes }}
{{- $_ := merge $settings (dict "pods" (printf "/api/v1/namespaces/%s/pods" $namespace) "credentials" "/credentials" "report" "/state/status") }}
{{- $_ := set $settings "taint_timeout" (int .Values.startupTaintTimeoutSeconds) }}
{{- if $models }}{{ $_ := set $settings "metrics_port" (int .Values.agent.ports.metrics) }}{{ end }}
{{- if gt (len (toJson $settings)) 131000 }}
{{- fail "models: too many models and namespaces; their description must fit into one argument of 128 KiB" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "p2p.metadata" (list . "p2p-controller") | nindent 2 }}
spec:
  replicas: 1
  # An old pod would work towards the old values while the new one reports a problem.
  strategy: {{ $controller.updateStrategy | default (dict "rollingUpdate" (dict "maxSurge" 0 "maxUnavailable" 1)) | toJson }}
  selector:
    matchLabels: {app.kubernetes.io/name: p2p-controller}
  template:
    metadata:
      labels:
        {{- include "p2p.labels" (list $ "p2p-controller" $controller.podLabels) | nindent 8 }}
    spec: # without the chart's PriorityClass, since it has to report when that is missing
      {{- include "p2p.pod" . | nindent 6 }}
      serviceAccountName: p2p-controller
      hostNetwork: true # the pod network may be waiting for the start-up taint to go
      nodeSelector: {{ toJson .Values.tracker.nodeSelector }}
      {{- with $controller.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        {{- with .Values.startupTaint }}
        - {key: {{ quote . }}, operator: Exists}
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoSchedule}
        {{- end }}
        {{- range .Values.tracker.tolerations }}
        - {{ toJson . }}
        {{- end }}
      securityContext:
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: controller
          {{- include "p2p.image" . | nindent 10 }}
          args: [--log-format, json, {{ include "p2p.role" (list "controller" $settings) }}]
          readinessProbe:
            {{- include "p2p.reportProbe" . | nindent 12 }}
            periodSeconds: 5
          resources: {{ toJson $controller.resources }}
          {{- include "p2p.unprivileged" . | nindent 10 }}
          volumeMounts:
            - {name: state, mountPath: /state}
            - {name: credentials, mountPath: /credentials, readOnly: true}
            {{- range $controller.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: state
          emptyDir: {}
        {{- include "p2p.credentialsVolume" . | nindent 8 }}
        {{- range $controller.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "p2p.metadata" (list . "p2p-controller") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "p2p.metadata" (list . "p2p-controller") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  {{- range $rules }}
  - {{ toJson . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "p2p.metadata" (list . "p2p-controller") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-controller}
subjects:
  - {kind: ServiceAccount, name: p2p-controller, namespace: {{ quote $namespace }}}
{{- if $editsNodes }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: p2p-controller
  labels:
    {{- include "p2p.labels" (list $ "p2p-controller") | nindent 4 }}
rules: {{ toJson $clusterRules }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: p2p-controller
  labels:
    {{- include "p2p.labels" (list $ "p2p-controller") | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: p2p-controller}
subjects:
  - {kind: ServiceAccount, name: p2p-controller, namespace: {{ quote $namespace }}}
{{- end }}

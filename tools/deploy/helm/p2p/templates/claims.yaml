{{- /*
The controller creates the models' claims and volumes: their fields are immutable, and their namespaces may come and go. It may touch only
those that a role here names. The role also owns them, so Kubernetes deletes them with it.
*/}}
{{- range $model := .Values.models }}
{{- $wanted := include "p2p.modelVolume" (list $ $model) | fromJson }}
{{- $labels := include "p2p.labels" (print "p2p-model-" .name) }}
{{- range $namespace := $wanted.namespaces }}
{{- $name := printf "p2p-model-%s.%s" $model.name $namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], resourceNames: [{{ $name }}], verbs: [get, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ quote $model.name }}], verbs: [get, create, patch]}
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: p2p-controller, namespace: {{ quote $.Release.Namespace }}}

{{- /* The chart of version 0.3.0 had these two. They stay in the release while they need no change, so that Helm does not delete them. */}}
{{- $volume := lookup "v1" "PersistentVolume" "" $name }}
{{- if and (include "p2p.isInRelease" (list $ $volume)) (eq (dig "spec" "local" "path" "" $volume) $wanted.path) }}
{{- if deepEqual (dig "spec" "nodeAffinity" "required" "nodeSelectorTerms" list $volume) $wanted.node_terms }}
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {storage: 1Gi}
  storageClassName: ""
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote $namespace }}, name: {{ quote $model.name }}}
  local: {path: {{ quote $wanted.path }}}
  mountOptions: [ro]
  nodeAffinity: {required: {nodeSelectorTerms: {{ toJson $wanted.node_terms }}}}
{{- end }}
{{- end }}
{{- if include "p2p.isInRelease" (list $ (lookup "v1" "PersistentVolumeClaim" $namespace $model.name)) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ quote $model.name }}
  namespace: {{ quote $namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  accessModes: [ReadOnlyMany]
  resources: {requests: {storage: 1Gi}}
  storageClassName: ""
  volumeName: {{ $name }}
{{- end }}
{{- end }}
{{- end }}

{{- define "p2p.isInRelease" -}}
{{- $metadata := (last .).metadata | default dict }}
{{- $release := dig "annotations" "meta.helm.sh/release-name" "" $metadata }}
{{- $isModel := dig "labels" "app.kubernetes.io/name" "" $metadata | hasPrefix "p2p-model-" }}
{{- if and $isModel (eq $release (first .).Release.Name) (not $metadata.deletionTimestamp) }}yes{{ end }}
{{- end }}

{{- /*
The controller creates the models' claims and volumes: their fields are immutable, and their namespaces may come and go. It may change only
those that a role here names. The ClusterRole also owns them, so Kubernetes deletes them with it.
*/}}
{{- $hasLookups := and .Values.models (lookup "v1" "Namespace" "" "kube-system") }}
{{- range $model := .Values.models }}
{{- $wanted := include "p2p.modelVolume" (list $ $model) | fromJson }}
{{- $labels := include "p2p.labels" (list $ (print "p2p-model-" .name)) }}
{{- range $namespace := $wanted.namespaces }}
{{- $name := printf "p2p-model-%s.%s" $model.name $namespace }}
{{- $hasClaim := include "p2p.isInRelease" (list $ (lookup "v1" "PersistentVolumeClaim" $namespace $model.name)) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  {{- if $hasClaim }}
  annotations: {claim-in-release: "yes"}
  {{- end }}
  labels: {{- $labels | nindent 4 }}
rules:
  {{- /* These two serve a namespace that is created later. RBAC cannot limit a POST to a name. */}}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [create]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ quote $model.name }}], verbs: [get]}
  - {apiGroups: [""], resources: [persistentvolumes], resourceNames: [{{ $name }}], verbs: [get, create, patch, delete]}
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

{{- /* A missing namespace must not fail the release. The controller reports it. */}}
{{- $isActive := lookup "v1" "Namespace" "" $namespace | dig "status" "phase" "" | eq "Active" }}
{{- if or $isActive (not $hasLookups) (eq $namespace $.Release.Namespace) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  labels: {{- $labels | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumeclaims], resourceNames: [{{ quote $model.name }}], verbs: [patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ quote $namespace }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: p2p-controller, namespace: {{ quote $.Release.Namespace }}}
{{- end }}

{{- /*
The chart of version 0.3.0 had these two. They stay in the release while their values stay, so that Helm does not delete them.
That volume's affinity has only the selectors, so an annotation records the placement for which it was kept.
*/}}
{{- $volume := lookup "v1" "PersistentVolume" "" $name }}
{{- if and (include "p2p.isInRelease" (list $ $volume)) (eq (dig "spec" "local" "path" "" $volume) $wanted.path) }}
{{- $terms := list (dict "matchExpressions" (include "p2p.modelExpressions" (list $ $model) | fromJsonArray)) }}
{{- $placement := toJson $wanted.node_terms | sha256sum }}
{{- $isUnchanged := dig "metadata" "annotations" "checksum/placement" $placement $volume | eq $placement }}
{{- if and $isUnchanged (deepEqual (dig "spec" "nodeAffinity" "required" "nodeSelectorTerms" list $volume) $terms) }}
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {checksum/placement: {{ quote $placement }}}
spec:
  accessModes: [ReadOnlyMany]
  capacity: {storage: 1Gi}
  storageClassName: ""
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: {{ quote $namespace }}, name: {{ quote $model.name }}}
  local: {path: {{ quote $wanted.path }}}
  mountOptions: [ro]
  nodeAffinity: {required: {nodeSelectorTerms: {{ toJson $terms }}}}
{{- end }}
{{- end }}
{{- if $hasClaim }}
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

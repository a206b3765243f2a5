{{- /*
Refuses an upgrade that the API server would reject halfway through.
Only the server can validate a pod, so each goes first to a hook without replicas, which is deleted again.
*/}}
{{- if and .Release.IsUpgrade (include "p2p.hasHooks" .) }}
{{- $count := 0 }}
{{- range include "p2p.objects" (list . "agent" "containerd" "controller" "models" "tracker") | fromJsonArray }}
{{- $name := .metadata.name }}
{{- with (.spec | default dict).template }}
{{- $count = add1 $count }}
{{- $labels := dict "app.kubernetes.io/name" (print "p2p-check-" $count) }}
---
apiVersion: apps/v1
kind: ReplicaSet
metadata:
  name: {{ $name }}-upgrade-check
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ merge (dict) $labels ($.Values.monitoring.labels | default dict) ($.Values.monitoring.dashboardLabels | default dict) ($.Values.commonLabels | default dict) | toJson }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  replicas: 0
  selector: {matchLabels: {{ toJson $labels }}}
  {{- $podLabels := merge (dict) $labels (omit .metadata.labels "app.kubernetes.io/part-of" "app.kubernetes.io/component") }}
  template: {{ dict "metadata" (set .metadata "labels" $podLabels) "spec" .spec | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Helm deletes by name what leaves the release, and another claim may have replaced one from the chart of version 0.3.0. */}}
{{- $hadModels := .Values.models }}
{{- range (lookup "apps/v1" "DaemonSet" .Release.Namespace "").items }}
{{- $hadModels = or $hadModels (hasPrefix "p2p-model-" .metadata.name) }}
{{- end }}
{{- if and .Release.IsUpgrade $hadModels }}
{{- $signs := (lookup "v1" "PersistentVolume" "" "").items | default list }}
{{- range (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "").items }}
{{- if dig "metadata" "annotations" "claim-in-release" "" . }}
{{- $signs = append $signs . }}
{{- end }}
{{- end }}
{{- range $sign := $signs }}
{{- if include "p2p.isInRelease" (list $ $sign) }}
{{- $place := trimPrefix "p2p-model-" .metadata.name | splitList "." }}
{{- with lookup "v1" "PersistentVolumeClaim" (last $place) (initial $place | join ".") }}
{{- if and (ne (dig "spec" "volumeName" "" .) $sign.metadata.name) (ne (dig "metadata" "annotations" "helm.sh/resource-policy" "" .) "keep") }}
{{- fail (printf "the claim %s/%s is not p2p's, but Helm might delete it; first annotate it with helm.sh/resource-policy=keep" .metadata.namespace .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Immutable fields. */}}
{{- with .Values.priorityClass }}
{{- if .create }}
{{- $live := lookup "scheduling.k8s.io/v1" "PriorityClass" "" (.name | default "p2p") }}
{{- if and $live (ne (int $live.value) (int .value)) }}
{{- fail (printf "priorityClass.value cannot change from %d; also choose another priorityClass.name" (int $live.value)) }}
{{- end }}
{{- end }}
{{- end }}

{{- $persistence := .Values.tracker.persistence }}
{{- range $name := $persistence.enabled | default false | ternary (include "p2p.trackers" . | fromJsonArray) list }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name }}
{{- $class := .spec.storageClassName | default "" }}
{{- $advice := printf "turn tracker.persistence off, and delete the claim %s first" $name }}
{{- if and $persistence.storageClass (ne $persistence.storageClass $class) }}
{{- fail (printf "tracker.persistence.storageClass cannot change from %q; %s" $class $advice) }}
{{- end }}
{{- $size := .spec.resources.requests.storage }}
{{- $growth := subf (include "p2p.quantity" ($persistence.size | default "1Gi")) (include "p2p.quantity" $size) }}
{{- if $growth }}
{{- if not (and (gt $growth 0.0) $class (eq .status.phase "Bound") (lookup "storage.k8s.io/v1" "StorageClass" "" $class).allowVolumeExpansion) }}
{{- fail (printf "tracker.persistence.size cannot change from %s, unless it grows and the storage class allows that; %s" $size $advice) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "p2p.quantity" -}}
{{- $bytes := regexFind "^[0-9.]+" (toString .) }}
{{- range until (get (dict "" 0 "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5) (regexFind "[kKMGTP]" (toString .))) }}
{{- $bytes = mulf $bytes (hasSuffix "i" (toString $) | ternary 1024 1000) }}
{{- end }}
{{- printf "%.0f" (float64 $bytes) }}
{{- end }}

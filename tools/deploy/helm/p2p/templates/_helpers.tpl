{{/*
The labels of (list ROOT NAME [MORE...]), where MORE override commonLabels.
Names are fixed: the agents use ports of the nodes, so a cluster has one installation.
*/}}
{{- define "p2p.labels" -}}
{{- $labels := dict "app.kubernetes.io/name" (index . 1) "app.kubernetes.io/part-of" "p2p" }}
{{- range prepend (slice . 2) (first .).Values.commonLabels }}
{{- range $key, $value := . }}{{ $_ := set $labels $key $value }}{{ end }}
{{- end }}
{{- toYaml $labels }}
{{- end }}

{{/* Takes the same list. */}}
{{- define "p2p.metadata" -}}
name: {{ index . 1 }}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "p2p.labels" . | nindent 2 }}
{{- end }}

{{- define "p2p.image" -}}
image: {{ required "the image is required: --set image=REGISTRY/p2p:TAG" .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
{{- end }}

{{- define "p2p.keySecret" -}}
{{ .Values.clusterKey.existingSecret | default "p2p-cluster" | quote }}
{{- end }}

{{/* The bytes of (list NAME SIZE), as p2p reads it: GB is decimal; G, Gi and GiB are binary. Fails if it is no size. */}}
{{- define "p2p.bytes" -}}
{{- $size := toString (last .) }}
{{- if not (regexMatch "^[0-9]{1,6}(\\.[0-9]+)? ?[MGT]i?B?$" $size) }}
{{- fail (printf "%s: %q is not a size; write it like 500MiB or 100GiB" (first .) $size) }}
{{- end }}
{{- $bytes := regexFind "^[0-9.]+" $size }}
{{- range until (get (dict "M" 2 "G" 3 "T" 4) (regexFind "[MGT]" $size)) }}
{{- $bytes = mulf $bytes (regexMatch "[MGT]B" $size | ternary 1000 1024) }}
{{- end }}
{{- printf "%.0f" $bytes }}
{{- end }}

{{/* The fields that all pods have. */}}
{{- define "p2p.pod" -}}
automountServiceAccountToken: false
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}

{{/* The fields of the pods that run on every node. */}}
{{- define "p2p.nodePod" -}}
{{ include "p2p.pod" . }}
hostNetwork: {{ not .usesPodNetwork }}
nodeSelector: {{ toJson .Values.agent.nodeSelector }}
{{- $tolerations := .Values.agent.tolerations | default list }}
{{- with .Values.startupTaint }}{{ $tolerations = append $tolerations (dict "key" . "operator" "Exists") }}{{ end }}
tolerations: {{ toJson $tolerations }}
securityContext:
  fsGroup: 10001
  seccompProfile: {type: RuntimeDefault}
  {{- with .Values.agent.seLinuxOptions }}
  seLinuxOptions: {{ toJson . }}
  {{- end }}
{{- end }}

{{- define "p2p.unprivileged" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Root with the given list of capabilities. */}}
{{- define "p2p.root" -}}
securityContext:
  runAsUser: 0
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]{{ with . }}, add: {{ toJson . }}{{ end }}}
{{- end }}

{{- define "p2p.helperResources" -}}
resources: {{ toJson .Values.helperResources }}
{{- end }}

{{/*
The affinity of a pod that runs beside the agents, from (list ROOT [OWN-AFFINITY]), as JSON. A node must match both the agents' node
affinity and the pod's own. Terms are alternatives, so the result has one for each pair.
*/}}
{{- define "p2p.affinityBesideAgents" -}}
{{- $agent := (first .).Values.agent }}
{{- $agents := $agent.nodeAffinity | default ($agent.affinity | default dict).nodeAffinity | default dict }}
{{- $affinity := rest . | first | default dict | deepCopy }}
{{- $own := $affinity.nodeAffinity | default dict }}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $terms := list }}
{{- range $theirs := dig $required "nodeSelectorTerms" list $agents }}
{{- range $ours := dig $required "nodeSelectorTerms" list $own }}
{{- $term := dict }}
{{- range $key := list "matchExpressions" "matchFields" }}
{{- with concat (get $theirs $key | default list) (get $ours $key | default list) }}{{ $_ := set $term $key . }}{{ end }}
{{- end }}
{{- $terms = append $terms $term }}
{{- end }}
{{- end }}
{{- with merge $own (deepCopy $agents) }}
{{- if $terms }}{{ $_ := set . $required (dict "nodeSelectorTerms" $terms) }}{{ end }}
{{- $_ := set $affinity "nodeAffinity" . }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/* The words that run a role of `p2p kubernetes`, from (list ROLE SETTINGS [ARGUMENTS]). lib/kube/loop.h describes the roles. */}}
{{- define "p2p.role" -}}
kubernetes, {{ first . }}, {{ index . 1 | toJson | toJson }}
{{- if gt (len .) 2 }}, "--"{{ range last . }}, {{ toString . | toJson }}{{ end }}{{ end }}
{{- end }}

{{/* Passes while a role reports no problem. Otherwise it prints the problem, and the kubelet makes that an event. */}}
{{- define "p2p.reportProbe" -}}
exec: {command: [sh, -c, "grep -qx ok /state/status || ! cat /state/status"]}
timeoutSeconds: 5
{{- end }}

{{/* Not empty if agents drain. */}}
{{- define "p2p.drains" -}}
{{- $value := toString .Values.agent.drain.enabled }}
{{- if or (eq $value "true") (and (eq $value "auto") .Values.zoneLabel) }}yes{{ end }}
{{- end }}

{{/*
A model's PersistentVolume, from (list ROOT MODEL), as JSON for the controller. Its node affinity comes from the values, and not from where
the model has arrived, so that an autoscaler can add a node for a pod that needs it.
*/}}
{{- define "p2p.modelVolume" -}}
{{- $agent := (first .).Values.agent }}
{{- $model := last . }}
{{- $common := include "p2p.modelExpressions" . | fromJsonArray }}
{{- $affinity := include "p2p.affinityBesideAgents" (list (first .) $model.affinity) | fromJson }}
{{- $required := dig "requiredDuringSchedulingIgnoredDuringExecution" "nodeSelectorTerms" list ($affinity.nodeAffinity | default dict) }}
{{- /* A volume can name neither taints nor a node's fields, so the controller labels the nodes that these exclude. */}}
{{- if or $required (not (has (dict "operator" "Exists") ($agent.tolerations | default list))) }}
{{- $common = append $common (dict "key" (print "p2p-model/" $model.name) "operator" "NotIn" "values" (list "absent")) }}
{{- end }}
{{- $terms := list }}
{{- range $required | default (list dict) }}
{{- $all := $common }}
{{- range .matchExpressions }}
{{- $all = append $all (empty .values | ternary (pick . "key" "operator") (pick . "key" "operator" "values")) }}
{{- end }}
{{- $terms = append $terms (dict "matchExpressions" $all) }}
{{- end }}
{{- $path := printf "%s/claims/%s" (first .).Values.store.path $model.name }}
{{- dict "name" $model.name "path" $path "namespaces" ($model.namespaces | default (list "default")) "node_terms" $terms | toJson }}
{{- end }}

{{- define "p2p.modelExpressions" -}}
{{- $all := list }}
{{- range $key, $value := include "p2p.modelSelector" . | fromJson }}
{{- $all = append $all (dict "key" $key "operator" "In" "values" (list $value)) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- define "p2p.modelSelector" -}}
{{ merge (dict) ((last .).nodeSelector | default dict) ((first .).Values.agent.nodeSelector | default dict) (dict "kubernetes.io/os" "linux") | toJson }}
{{- end }}

{{/* The objects of (list ROOT TEMPLATE...), as a JSON list. */}}
{{- define "p2p.objects" -}}
{{- $objects := list }}
{{- range rest . }}
{{- range include (printf "%s/%s.yaml" (first $).Template.BasePath .) (first $) | splitList "\n---\n" }}
{{- with fromYaml . }}{{ if .kind }}{{ $objects = append $objects . }}{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- toJson $objects }}
{{- end }}

{{/* A volume for the API's credentials, so that only the container that mounts it has a token. */}}
{{- define "p2p.credentialsVolume" -}}
- name: credentials
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt}
{{- end }}

{{/* The names of the chart's trackers, as a JSON list. */}}
{{- define "p2p.trackers" -}}
{{- $names := list }}
{{- range until (int .Values.tracker.count) }}
{{- $names = append $names (eq . 0 | ternary "p2p-tracker" (print "p2p-tracker-" (add1 .))) }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* The value of --registry, for both the agent and the setup of containerd. */}}
{{- define "p2p.registries" -}}
{{- $all := .Values.registries }}
{{- if not $all }}
{{- $all = list "docker.io" "quay.io" "ghcr.io" "gcr.io" "registry.k8s.io" "public.ecr.aws" "mcr.microsoft.com" "registry.gitlab.com" "nvcr.io" "registry.access.redhat.com" "lscr.io" "cgr.dev" }}
{{- with regexFind "^[A-Za-z0-9-]+[.:][A-Za-z0-9.:-]+/" .Values.image }}
{{- $all = append $all (trimSuffix "/" .) | uniq }}
{{- end }}
{{- end }}
{{- $hosts := list }}
{{- range .Values.extraRegistries }}{{ $hosts = append $hosts (splitList "=" . | first) }}{{ end }}
{{- $kept := list }}
{{- range $all }}{{ if not (has (splitList "=" . | first) $hosts) }}{{ $kept = append $kept . }}{{ end }}{{ end }}
{{- concat $kept (.Values.extraRegistries | default list) | join "," | quote }}
{{- end }}

{{/*
Where containerd is on the nodes, as JSON:
  folders      to mount below /host, writable
  flags        of `p2p images setup`
  expected     a path that proves that the node has this layout
  editsConfig  whether config.toml may be changed, after which containerd needs a restart
*/}}
{{- define "p2p.containerd" -}}
{{- $values := .Values.containerd }}
{{- $distribution := $values.distribution }}
{{- if eq $distribution "auto" }}
{{- $distribution = regexFind "k3s|rke2" .Capabilities.KubeVersion.Version }}
{{- end }}
{{- $flags := list "--root" "/host" "--containerd" }}
{{- $layout := dict "folders" (list "/etc/containerd" "/etc/docker") "expected" "/run/containerd/containerd.sock" "editsConfig" true }}
{{- if has $distribution (list "k3s" "rke2") }}
{{- $folder := printf "/var/lib/rancher/%s/agent/etc/containerd" $distribution }}
{{- $layout = dict "folders" (list $folder) "expected" (print $folder "/config.toml") "editsConfig" false }}
{{- end }}
{{- with $values.hostsDir }}
{{- $flags = concat $flags (list "--containerd-hosts" .) }}
{{- $layout = dict "folders" (list .) "expected" . "editsConfig" false }}
{{- end }}
{{- with $values.configFile }}
{{- if $values.hostsDir }}{{ fail "set only one of containerd.configFile and containerd.hostsDir" }}{{ end }}
{{- $flags = concat $flags (list "--containerd-config" .) }}
{{- $layout = dict "folders" (list (dir .) "/etc/containerd" "/etc/docker" | uniq) "expected" . "editsConfig" true }}
{{- end }}
{{- set $layout "flags" $flags | toJson }}
{{- end }}

{{/* Not empty if hooks run as hooks. Only an installation by Helm itself can look objects up. */}}
{{- define "p2p.hasHooks" -}}
{{- $value := toString .Values.uninstallHooks }}
{{- if eq $value "true" }}yes{{ else if ne $value "false" }}{{ if lookup "v1" "Secret" .Release.Namespace "" }}yes{{ end }}{{ end }}
{{- end }}

{{/* Not empty if an uninstall deletes the stores. --reuse-values keeps the default of version 0.2, false, which is no explicit value. */}}
{{- define "p2p.deletesStores" -}}
{{- if and (eq (toString .Values.store.keepOnUninstall) "false") (hasKey .Values "uninstallHooks") }}yes{{ end }}
{{- end }}

{{- /* Refuses the values that the schema could not explain. Helm renders the templates in reverse order, so this one comes first. */}}
{{- /* `helm upgrade --reuse-values` replaces the defaults by those of the release's first chart, which may lack these. */}}
{{- range $name := list "agent.drain.enabled" "agent.drain.timeoutSeconds" "agent.nodeResources" "containerd.resources" "controller.resources" "grants.legacy" "helperResources" "startupTaintTimeoutSeconds" "store.criticalFree" "store.keepRunningImages" "store.minSize" "tracker.persistence.size" }}
{{- $value := $.Values }}
{{- range splitList "." $name }}{{ if not (kindIs "invalid" $value) }}{{ $value = index $value . }}{{ end }}{{ end }}
{{- if kindIs "invalid" $value }}
{{- fail (printf "%s is missing or null. If the release was first installed before 0.9.0, upgrade with --reset-then-reuse-values instead of --reuse-values" $name) }}
{{- end }}
{{- end }}

{{- /* A pod with a name that p2p no longer accepts would not start. */}}
{{- range .Values.agent.extraEnv }}
{{- if regexMatch "^P2P_([A-Z]+_)?(LANES|PATIENCE)$" (toString .name) }}
{{- fail (printf "agent.extraEnv: p2p no longer accepts %s; rename it to %s" .name (.name | replace "LANES" "THREADS" | replace "PATIENCE" "STALL_TIMEOUT")) }}
{{- end }}
{{- end }}
{{- range $index, $model := .Values.models }}
{{- if regexMatch "\"--patience[\"=]" (toJson $model.extraArgs) }}
{{- fail (printf "models[%d].extraArgs: p2p no longer accepts --patience; write --stall-timeout" $index) }}
{{- end }}
{{- end }}

{{- $store := .Values.store }}
{{- $maxBytes := include "p2p.bytes" (list "store.maxSize" $store.maxSize) | float64 }}
{{- if not (has (toString $store.replicaSpace) (list "" "0")) }}
{{- if gt (include "p2p.bytes" (list "store.replicaSpace" $store.replicaSpace) | float64) $maxBytes }}
{{- fail (printf "store.replicaSpace (%s) is a part of store.maxSize (%s) and cannot be larger; leave it empty for a fifth" $store.replicaSpace $store.maxSize) }}
{{- end }}
{{- end }}
{{- range $name, $value := pick $store "minFree" "minSize" "criticalFree" }}
{{- $share := toString $value }}
{{- if not (or (regexMatch "^(0|[0-9]{1,2}%)$" $share) (and (eq $name "criticalFree") (not $share))) }}
{{- if hasSuffix "%" $share }}{{ fail (printf "store.%s: %s is not a whole percentage below 100" $name $share) }}{{ end }}
{{- $_ := include "p2p.bytes" (list (print "store." $name) $share) }}
{{- end }}
{{- end }}
{{- if not (regexMatch "^[0-9]+[smhd]$" (toString $store.maxIdle)) }}
{{- fail (printf "store.maxIdle: %q is not a duration; write it like 12h or 30d" $store.maxIdle) }}
{{- end }}

{{- if or (not $store.path) (regexMatch "^/(var/(lib|cache|log|run|tmp)|(etc|run|var/lib)/(containerd|containers|docker|etcd|kubelet|kubernetes|rancher|systemd)|usr/(bin|sbin|lib|local|share))$" (toString $store.path)) }}
{{- fail "store.path must be a folder that only p2p uses, such as /var/lib/p2p, because it is given to user 10001" }}
{{- end }}
{{- range $name, $path := dict "store.path" $store.path "containerd.configFile" .Values.containerd.configFile "containerd.hostsDir" .Values.containerd.hostsDir }}
{{- if and $path (not (regexMatch "^(/[A-Za-z0-9_][A-Za-z0-9_.@+-]*){2,}$" (toString $path))) }}
{{- fail (printf "%s: %q must be an absolute path of at least two levels, without spaces, hidden folders or a trailing slash" $name $path) }}
{{- end }}
{{- end }}

{{- range $name, $list := pick .Values "registries" "extraRegistries" }}
{{- range $index, $registry := $list }}
{{- if contains "*" $registry }}
{{- if not (regexMatch "^\\*(\\.[A-Za-z0-9-]+)+\\.[A-Za-z][A-Za-z0-9-]*(:[0-9]+)?$" $registry) }}
{{- fail (printf "%s[%d]: a pattern needs at least two fixed labels and no URL, such as *.pkg.dev" $name $index) }}
{{- end }}
{{- else if not (regexMatch "^[A-Za-z0-9][A-Za-z0-9.-]*(:[0-9]+)?(=https?://[^\\s,@]+)?$" $registry) }}
{{- /* The entry is not quoted, since it may contain a password. */}}
{{- fail (printf "%s[%d] must be a host without a scheme or path, such as docker.io, or HOST=URL without a login, such as r.example=http://10.0.0.5:5000" $name $index) }}
{{- end }}
{{- end }}
{{- end }}

{{- with .Values.servePrivate }}
{{- if not $.Values.mirror.enabled }}{{ fail "servePrivate needs mirror.enabled" }}{{ end }}
{{- $mirrored := regexReplaceAll "=[^,]*|\"" (include "p2p.registries" $) "" | splitList "," }}
{{- range $index, $registry := . }}
{{- if or (contains "*" $registry) (not (has $registry $mirrored)) }}{{ fail (printf "servePrivate[%d] must be the host of a mirrored registry; add it to extraRegistries" $index) }}{{ end }}
{{- end }}
{{- /* A missing Secret is generated or may come later, and no agent starts without it. */}}
{{- with lookup "v1" "Secret" $.Release.Namespace (include "p2p.keySecret" $ | trimAll "\"") }}
{{- if not (dig "data" "cluster.key" "" .) }}
{{- fail (printf "servePrivate needs a cluster key, but the Secret %s has no entry cluster.key" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}

{{- range $index, $url := .Values.uniformAccess }}
{{- if not (regexMatch "^(s3|gs|az)://[^/,*?\\s]+(/|/[^,*?]*/)?$" $url) }}
{{- fail (printf "uniformAccess[%d] must be a bucket, or a prefix that ends in '/', such as s3://bucket/data/, without a wildcard, a comma or a SAS" $index) }}
{{- end }}
{{- end }}

{{- with .Values.caCertificates }}
{{- if contains "PRIVATE KEY" . }}{{ fail "caCertificates contains a private key; pass only certificates" }}{{ end }}
{{- if not (contains "-----BEGIN CERTIFICATE-----" .) }}{{ fail "caCertificates must be PEM text; pass a file by --set-file caCertificates=FILE" }}{{ end }}
{{- end }}

{{- with .Values.tracker.persistence.size }}
{{- if not (regexMatch "^[1-9][0-9]*[MGT]i?$" (toString .)) }}
{{- fail (printf "tracker.persistence.size: %q is not a Kubernetes quantity; write it like 500Mi or 1Gi" (toString .)) }}
{{- end }}
{{- end }}

{{- $daemonSets := pick .Values "agent" "containerd" }}
{{- range $index, $model := .Values.models }}{{ $_ := set $daemonSets (printf "models[%d]" $index) $model }}{{ end }}
{{- range $name, $workload := $daemonSets }}
{{- if not (has (dig "rollingUpdate" "maxSurge" 0 ($workload.updateStrategy | default dict) | toString) (list "0" "0%")) }}
{{- fail (printf "%s.updateStrategy cannot have a maxSurge, since two such pods on a node would need the same ports or files" $name) }}
{{- end }}
{{- end }}

{{- $labels := pick .Values "commonLabels" }}
{{- range $name, $workload := merge (pick .Values "tracker" "controller") $daemonSets }}
{{- $_ := set $labels (print $name ".podLabels") $workload.podLabels }}
{{- end }}
{{- range $name, $each := $labels }}
{{- range $key, $_ := pick ($each | default dict) "app.kubernetes.io/name" "app.kubernetes.io/part-of" "app.kubernetes.io/component" }}
{{- fail (printf "%s cannot set %s, which the chart's selectors use" $name $key) }}
{{- end }}
{{- end }}

{{- if and .Values.agent.nodeAffinity (.Values.agent.affinity | default dict).nodeAffinity }}
{{- fail "set only one of agent.nodeAffinity and agent.affinity.nodeAffinity" }}
{{- end }}

{{- $users := dict }}
{{- range $name, $port := .Values.agent.ports }}
{{- with get $users (toString $port) }}{{ fail (printf "agent.ports.%s and agent.ports.%s are both %v; give each its own port" . $name $port) }}{{ end }}
{{- $_ := set $users (toString $port) $name }}
{{- end }}

{{- if and .Values.startupTaint (not (and .Values.mirror.enabled .Values.containerd.setup)) }}
{{- fail "startupTaint needs mirror.enabled and containerd.setup, since it is removed once the node pulls through the mirror" }}
{{- end }}

{{- if regexMatch ":v?0[.][1-8][.]0(@|$)" .Values.image }}
{{- fail "the image has a version of p2p before 0.9.0; upgrade to the chart and image of 0.9.0 first, and only then to a later version, with --set image=REGISTRY/p2p:TAG" }}
{{- end }}

{{- if and .Values.priorityClass.create (hasPrefix "system-" (toString .Values.priorityClass.name)) }}
{{- fail "priorityClass.name: the prefix system- is reserved; to use such a class, set priorityClass.create=false" }}
{{- end }}

{{- if .Values.priorityClass.create }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: {{ required "priorityClass.create needs priorityClass.name" .Values.priorityClass.name | quote }}
  labels:
    {{- include "p2p.labels" (list $ "p2p") | nindent 4 }}
value: {{ int .Values.priorityClass.value }}
description: Schedules p2p on full nodes, and evicts it after the pods that depend on it.
{{- end }}

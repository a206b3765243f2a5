{{- if .Values.monitoring.serviceMonitor }}
apiVersion: v1
kind: Service
metadata:
  {{- include "p2p.metadata" (list . "p2p-agent") | nindent 2 }}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: p2p-agent}
  ports:
    - {name: metrics, port: {{ .Values.agent.ports.metrics }}, targetPort: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "p2p.metadata" (list . "p2p" .Values.monitoring.labels) | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/part-of # the alerts and the dashboard select job="p2p"
  selector:
    matchLabels: {app.kubernetes.io/part-of: p2p}
  endpoints:
    - port: metrics
{{- end }}
{{- if .Values.monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "p2p.metadata" (list . "p2p" .Values.monitoring.labels) | nindent 2 }}
spec:
  {{- .Files.Get "files/alerts.yaml" | trim | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "p2p.metadata" (list . "p2p-dashboard" .Values.monitoring.dashboardLabels) | nindent 2 }}
data:
  p2p.json: |
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}

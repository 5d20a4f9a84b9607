{{- /* The files are copies of packaging/monitoring, because some tools drop symbolic links. */ -}}
{{- $metadata := merge (include "varve.metadata" (list . "") | fromYaml) (pick .Values.monitoring "labels") }}
{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      # Keeps a member's series continuous when its address changes.
      relabelings:
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  {{- .Files.Get "monitoring/alerts.yml" | required "the chart lacks monitoring/alerts.yml" | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "varve.metadata" (list . "-dashboard") | nindent 2 }}
    grafana_dashboard: "1"
data:
  varve.json: {{ .Files.Get "monitoring/dashboard.json" | required "the chart lacks monitoring/dashboard.json" | toJson }}
{{- end }}

{{- define "varve.selector" -}}
app.kubernetes.io/name: varve
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: member
{{- end }}

{{/* Takes the root context and a suffix for the release name. */}}
{{- define "varve.metadata" -}}
{{- $ := first . -}}
name: {{ print $.Release.Name (last .) | quote }}
namespace: {{ quote $.Release.Namespace }}
labels:
  app.kubernetes.io/name: varve
  app.kubernetes.io/instance: {{ quote $.Release.Name }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{- define "varve.scheme" -}}
{{ eq .Values.tls.source "none" | ternary "http" "https" }}
{{- end }}

{{- define "varve.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Takes the root context and a pod name. Returns that member's URL without a port. */}}
{{- define "varve.url" -}}
{{ include "varve.scheme" (first .) }}://{{ last . }}.{{ include "varve.domain" (first .) }}
{{- end }}

{{- define "varve.endpoint" -}}
{{ include "varve.scheme" . }}://{{ .Release.Name }}-client.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{/* The DNS names in the certificate that all members share. */}}
{{- define "varve.dnsNames" -}}
- localhost
{{- range list (print "*." .Release.Name) (print .Release.Name "-client") }}
{{- if not (hasPrefix "*" .) }}
- {{ . }}
- {{ . }}.{{ $.Release.Namespace }}
{{- end }}
- "{{ . }}.{{ $.Release.Namespace }}.svc"
- "{{ . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}"
{{- end }}
{{- end }}

{{- define "varve.passwordSecret" -}}
{{ .Values.auth.existingSecret | default (print .Release.Name "-root-password") }}
{{- end }}

{{/* The prefix of all names. The members' stored URLs contain it, so its default must never change. */}}
{{- define "varve.name" -}}
{{ tpl (.Values.fullnameOverride | default "") . | default .Release.Name }}
{{- end }}

{{- define "varve.selector" -}}
app.kubernetes.io/name: varve
app.kubernetes.io/instance: {{ include "varve.name" . | quote }}
app.kubernetes.io/component: member
{{- end }}

{{/* Takes the root context and a suffix for the name. */}}
{{- define "varve.metadata" -}}
{{- $ := first . -}}
name: {{ print (include "varve.name" $) (last .) | quote }}
namespace: {{ quote $.Release.Namespace }}
labels:
  app.kubernetes.io/name: varve
  app.kubernetes.io/instance: {{ include "varve.name" $ | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
{{- end }}

{{/* The number of pods. */}}
{{- define "varve.size" -}}
{{ .Values.replicas | default .Values.members | int }}
{{- end }}

{{- define "varve.scheme" -}}
{{ eq .Values.tls.source "none" | ternary "http" "https" }}
{{- end }}

{{- define "varve.domain" -}}
{{ include "varve.name" . }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Takes the root context and a pod name. Returns that member's URL without a port. */}}
{{- define "varve.url" -}}
{{ include "varve.scheme" (first .) }}://{{ last . }}.{{ include "varve.domain" (first .) }}
{{- end }}

{{- define "varve.endpoint" -}}
{{ include "varve.scheme" . }}://{{ include "varve.name" . }}-client.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{/* The DNS names in the certificate that all members share. */}}
{{- define "varve.dnsNames" -}}
- localhost
{{- range list (print "*." (include "varve.name" .)) (print (include "varve.name" .) "-client") }}
{{- if not (hasPrefix "*" .) }}
- {{ . }}
- {{ . }}.{{ $.Release.Namespace }}
{{- end }}
- "{{ . }}.{{ $.Release.Namespace }}.svc"
- "{{ . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}"
{{- end }}
{{- end }}

{{- define "varve.passwordSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "varve.name" .) "-root-password") }}
{{- end }}

{{- if not .Values.restore }}
{{- $pod := include "varve.member" . }}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" }}
{{- /* Leaving OnDelete also starts a rolling update. */}}
{{- $checksum := list $strategy (fromYaml $pod) | toJson | sha256sum }}
{{- if eq $strategy "RollingUpdate" }}
{{- include "varve.checkRollingUpdate" (list . $checksum) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "varve.metadata" (list . "") | nindent 2 }}
  annotations:
    varve/chart: {{ quote .Template.BasePath }}
    varve/pods-checksum: {{ quote $checksum }}
spec:
  serviceName: {{ include "varve.name" . | quote }}
  replicas: {{ include "varve.size" . }}
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "OnDelete" }}
    # OnDelete does not allow this field, which the API server added to releases of chart 0.2.
    rollingUpdate: null
    {{- end }}
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
  template:
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          {{- include "varve.claimAnnotations" . | nindent 10 }}
      spec:
        {{- include "varve.claimSpec" . | nindent 8 }}
{{- if gt (include "varve.size" . | int) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "varve.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
{{- end }}
{{- end }}

{{- /* Claims outlive their restore Jobs. Records the restored ones, and rejects the others, which would start empty. */ -}}
{{- if not .Values.restore }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-restored") }}
{{- $restored := $record.data | default dict }}
{{- range until (int .Values.members) }}
{{- $name := printf "data-%s-%d" $.Release.Name . }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name }}
{{- with dig "metadata" "annotations" "varve/restore-job" "" $claim }}
{{- /* checks.yaml rejects a Job that exists and has not succeeded. */}}
{{- if not (or (lookup "batch/v1" "Job" $.Release.Namespace .) (eq (get $restored $name) $claim.metadata.uid)) }}
{{- fail (printf "cannot start the members: the claim %s has no record of a finished restore. Follow \"Restore or resize\" in docs/guide/src/helm.md." $name) }}
{{- end }}
{{- $_ := set $restored $name $claim.metadata.uid }}
{{- end }}
{{- end }}
{{- if $restored }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "varve.metadata" (list . "-restored") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data: {{ toJson $restored }}
{{- end }}
{{- end }}

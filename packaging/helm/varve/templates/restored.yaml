{{- /* Claims outlive their restore Jobs. Records the restored ones, and rejects the others, which would start empty. */ -}}
{{- if not .Values.restore }}
{{- $procedure := "Follow \"Restore or resize\" in docs/guide/src/helm.md." }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-restored") }}
{{- $restored := $record.data | default dict }}
{{- range until (int .Values.members) }}
{{- $name := printf "data-%s-%d" $.Release.Name . }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name }}
{{- with dig "metadata" "annotations" "varve/restore-job" "" $claim }}
{{- /* A rollback reruns the Job, which then fails on the restored data, so the record takes precedence. */}}
{{- $id := dig "metadata" "annotations" "varve/restore-id" $claim.metadata.uid $claim }}
{{- if ne (get $restored $name) $id }}
{{- $job := lookup "batch/v1" "Job" $.Release.Namespace . }}
{{- if not $job }}
{{- fail (printf "cannot start the members: the claim %s has no record of a finished restore. %s" $name $procedure) }}
{{- else if not (dig "status" "succeeded" 0 $job) }}
{{- fail (printf "cannot start the members: the job %s has not succeeded. %s" . $procedure) }}
{{- end }}
{{- end }}
{{- $_ := set $restored $name $id }}
{{- end }}
{{- if and (not $claim) (lookup "batch/v1" "Job" $.Release.Namespace (printf "%s-restore-%d" $.Release.Name .)) }}
{{- fail (printf "cannot start the members: the claim %s was deleted during the restore. %s" $name $procedure) }}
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

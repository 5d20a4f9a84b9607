{{- /* Claims outlive their restore Jobs. Records the restored ones, and rejects the others, which would start empty. */ -}}
{{- if not .Values.restore }}
{{- $procedure := "Follow \"Restore\" in docs/guide/src/helm.md." }}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (print (include "varve.name" .) "-restored") }}
{{- $restored := $record.data | default dict }}
{{- /* A recorded claim proves that the members have run. A rollback then reruns the Jobs, which fail on their data. */}}
{{- $hasRun := false }}
{{- range $name, $uid := $restored }}
{{- $hasRun = or $hasRun (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name | dig "metadata" "uid" "" | eq $uid) }}
{{- end }}
{{- range until ($hasRun | ternary 0 (int .Values.members)) }}
{{- $name := printf "data-%s-%d" (include "varve.name" $) . }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $name }}
{{- $job := lookup "batch/v1" "Job" $.Release.Namespace (printf "%s-restore-%d" (include "varve.name" $) .) }}
{{- $deleted := printf "cannot start the members: the claim %s was deleted during the restore. %s" $name $procedure }}
{{- if and $job (not $claim) }}
{{- fail $deleted }}
{{- else if dig "metadata" "annotations" "varve/restore-job" "" $claim }}
{{- if not $job }}
{{- fail (printf "cannot start the members: the claim %s has no record of a finished restore. %s" $name $procedure) }}
{{- else if not (dig "status" "succeeded" 0 $job) }}
{{- fail (printf "cannot start the members: the job %s has not succeeded. If its log says \"not empty\", the claim holds data: keep it. %s" $job.metadata.name $procedure) }}
{{- else if gt $claim.metadata.creationTimestamp $job.metadata.creationTimestamp }}
{{- fail $deleted }}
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

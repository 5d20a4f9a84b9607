{{- /* Rejects changes that the stored cluster membership cannot follow. Renders nothing. */ -}}
{{- $procedure := "Follow \"Restore or resize\" in docs/guide/src/helm.md." }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) }}
{{- fail "the release name must start with a letter, contain no dots and have at most 45 characters" }}
{{- end }}

{{- $claims := list }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if $.Values.restore }}
{{- fail (print "cannot restore into an installed cluster. " $procedure) }}
{{- end }}
{{- $claims = .spec.volumeClaimTemplates | default list }}
{{- end }}
{{- if and .Values.restore .Release.IsUpgrade }}
{{- fail "restore applies only to helm install. To start the members, run helm upgrade -f FILE without it." }}
{{- end }}
{{- range $index := until 5 }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $.Release.Name $index) }}
{{- if $.Values.restore }}
{{- fail (printf "cannot restore while the claim %s exists. %s" .metadata.name $procedure) }}
{{- end }}
{{- $claims = append $claims . }}
{{- end }}
{{- end }}

{{- range $claims }}
{{- $members := dig "metadata" "annotations" "varve/members" "" . }}
{{- if and $members (ne (int $members) (int $.Values.members)) }}
{{- fail (printf "cannot change members from %s to %v: the size is fixed at installation. %s" $members $.Values.members $procedure) }}
{{- end }}
{{- $scheme := dig "metadata" "annotations" "varve/peer-scheme" "" . }}
{{- if and $scheme (ne $scheme (include "varve.scheme" $)) }}
{{- fail (printf "cannot turn TLS on or off: the stored peer URLs use %s. %s" $scheme $procedure) }}
{{- end }}
{{- end }}

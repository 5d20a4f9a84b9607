{{- /* Rejects changes that the stored cluster membership cannot follow. Renders nothing. */ -}}
{{- $procedure := "Follow \"Restore\" in docs/guide/src/helm.md." }}
{{- $resize := "Follow \"Resize\" in docs/guide/src/helm.md." }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" (include "varve.name" .)) }}
{{- fail (printf "invalid name %q: use at most 45 lowercase letters, digits and hyphens, starting with a letter. Set fullnameOverride or choose another release name." (include "varve.name" .)) }}
{{- end }}
{{- if not (dig "enabled" true .Values.AsMap) }}
{{- fail "enabled=false has no effect unless a parent chart names it as the condition of this dependency" }}
{{- end }}

{{- /* A new name would replace the members with empty ones. Chart 0.2 did not record its path. */}}
{{- if .Release.IsUpgrade }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $isVarve := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "varve" }}
{{- $inRelease := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- $path := dig "metadata" "annotations" "varve/chart" $.Template.BasePath . }}
{{- if and $isVarve $inRelease (eq $path $.Template.BasePath) (ne .metadata.name (include "varve.name" $)) }}
{{- fail (printf "cannot rename %s to %s: fullnameOverride is fixed at installation. %s" .metadata.name (include "varve.name" $) $procedure) }}
{{- end }}
{{- end }}
{{- end }}

{{- $claims := list }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "varve.name" .) }}
{{- if $.Values.restore }}
{{- fail (print "cannot restore into an installed cluster. " $procedure) }}
{{- end }}
{{- $claims = .spec.volumeClaimTemplates | default list }}
{{- end }}
{{- if and .Values.restore .Values.replicas }}
{{- fail (print "cannot restore with replicas: set members instead. " $procedure) }}
{{- end }}
{{- if and .Values.restore .Release.IsUpgrade }}
{{- fail "restore applies only to helm install. To start the members, run helm upgrade -f FILE without it." }}
{{- end }}
{{- range $index := until 7 }}
{{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "varve.name" $) $index) }}
{{- if $.Values.restore }}
{{- fail (printf "cannot restore while the claim %s exists. %s" .metadata.name $procedure) }}
{{- end }}
{{- $claims = append $claims . }}
{{- end }}
{{- end }}

{{- /* A lookup of a list is empty only under helm template, which sees no claims. */}}
{{- if and .Values.replicas (not $claims) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "") }}
{{- fail (print "replicas applies only to an existing cluster: set members to create one. " $resize) }}
{{- end }}

{{- range $claims }}
{{- $members := dig "metadata" "annotations" "varve/members" "" . }}
{{- if and $members (ne (int $members) (int $.Values.members)) }}
{{- fail (printf "cannot change members from %s to %v: set replicas instead. %s" $members $.Values.members $resize) }}
{{- end }}
{{- $scheme := dig "metadata" "annotations" "varve/peer-scheme" "" . }}
{{- if and $scheme (ne $scheme (include "varve.scheme" $)) }}
{{- fail (printf "cannot turn TLS on or off: the stored peer URLs use %s. %s" $scheme $procedure) }}
{{- end }}
{{- end }}

{{- /* The chart cannot read the member list. Instead, a quorum must exist while the pods to drop are down. */}}
{{- $size := include "varve.size" . | int }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "varve.name" .) | dig "spec" "replicas" 0 | int }}
{{- if lt $size $installed }}
{{- $hasQuorum := false }}
{{- range $index := until $installed }}
{{- $member := printf "%s-%d" (include "varve.name" $) $index }}
{{- if lt $index $size }}
{{- $hasQuorum = or $hasQuorum (include "varve.isReady" (list $ $member)) }}
{{- else if include "varve.isUp" (list $ $member) }}
{{- fail (printf "cannot shrink to %d while %s is a member. %s" $size $member $resize) }}
{{- end }}
{{- end }}
{{- if not $hasQuorum }}
{{- fail (printf "cannot shrink to %d while none of the remaining pods is ready. %s" $size $resize) }}
{{- end }}
{{- end }}

{{/* The StatefulSet's pod template. */}}
{{- define "varve.member" -}}
{{- $scheme := include "varve.scheme" . }}
{{- $url := include "varve.url" (list . "$(POD_NAME)") }}
{{- $hasPeers := gt (include "varve.size" . | int) 1 }}
{{- $hasRootCert := and (eq $scheme "https") .Values.tls.clientCertAuth }}
{{- $needsPassword := and .Values.auth.enabled (not $hasRootCert) -}}
metadata:
  labels:
    {{- include "varve.selector" . | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "varve.pod" . | nindent 2 }}
  {{- include "varve.placement" (list . "member") | nindent 2 }}
  containers:
    - name: varve
      {{- include "varve.container" . | nindent 6 }}
      command: [/usr/bin/varve]
      args:
        {{- include "varve.identityArgs" (list . "$(POD_NAME)") | nindent 8 }}
        - --advertise-client-urls={{ $url }}:2379
        - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
        - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        {{- /* Helm reads numbers as floats, and would print 1e+06. */}}
        {{- $retention := .Values.autoCompactionRetention }}
        - {{ kindIs "string" $retention | ternary $retention (int64 $retention) | print "--auto-compaction-retention=" | quote }}
        {{- if $hasPeers }}
        - --auto-rejoin
        {{- end }}
        {{- if .Values.replicas }}
        # From now on, --initial-cluster may be incomplete, so no empty member may create a cluster from it.
        - --join={{ include "varve.endpoint" . }}
        {{- if eq $scheme "https" }}
        - --join-trusted-ca-file=/etc/varve/ca/ca.crt
        {{- end }}
        {{- if $hasRootCert }}
        - --join-cert-file=/etc/varve/root/tls.crt
        - --join-key-file=/etc/varve/root/tls.key
        {{- else if $needsPassword }}
        - --join-password-file=/etc/varve/auth/password
        {{- end }}
        {{- end }}
        {{- if eq $scheme "https" }}
        - --cert-file=/etc/varve/member/tls.crt
        - --key-file=/etc/varve/member/tls.key
        {{- if .Values.tls.clientCertAuth }}
        - --client-cert-auth
        - --trusted-ca-file=/etc/varve/ca/ca.crt
        {{- end }}
        - --peer-cert-file=/etc/varve/member/tls.crt
        - --peer-key-file=/etc/varve/member/tls.key
        - --peer-client-cert-auth
        - --peer-trusted-ca-file=/etc/varve/ca/ca.crt
        # DNS lags behind a pod's new address, so peers are identified by their shared certificate instead.
        - --peer-skip-client-san-verification
        - --peer-cert-allowed-hostname={{ include "varve.name" . }}-0.{{ include "varve.domain" . }}
        {{- end }}
        {{- if .Values.archive.url }}
        - {{ print "--archive=" .Values.archive.url | quote }}
        - --archive-keep={{ .Values.archive.keep }}
        - --archive-lag={{ .Values.archive.lag }}
        {{- if .Values.archive.keySecret }}
        - --archive-key-file=/etc/varve/archive/key
        {{- end }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ quote . }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: {fieldPath: metadata.name}
        - {name: ETCDCTL_ENDPOINTS, value: "{{ $url }}:2379"}
        {{- include "varve.clientEnv" . | nindent 8 }}
        {{- if $needsPassword }}
        # Any client can connect before the Job has enabled authentication.
        - {name: ETCD_ROOT_PASSWORD_FILE, value: /etc/varve/auth/password}
        {{- end }}
        {{- range .Values.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      {{- if or .Values.archive.credentialsSecret (include "varve.needsRecord" .) }}
      envFrom:
        {{- with .Values.archive.credentialsSecret }}
        - secretRef: {name: {{ quote . }}}
        {{- end }}
        {{- if include "varve.needsRecord" . }}
        - configMapRef: {name: {{ include "varve.name" . }}-created, optional: true}
        {{- end }}
      {{- end }}
      ports:
        - {name: client, containerPort: 2379}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # Allow 30 minutes to open or restore a large database, or to receive a snapshot.
      startupProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 2
        failureThreshold: {{ div (dig "startupTimeoutSeconds" 21600 .Values.AsMap | int) 2 }}
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        {{- $cache := dig "dnsCacheSeconds" 30 .Values.AsMap | int }}
        {{- if and $cache $hasPeers }}
        # Peers dial the pod's old address until DNS caches expire, so no other member may stop before that.
        # Unlike minReadySeconds, this also holds back evictions.
        initialDelaySeconds: {{ add $cache 10 }}
        {{- end }}
        periodSeconds: 5
        timeoutSeconds: 5
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      volumeMounts:
        {{- include "varve.dataMounts" . | nindent 8 }}
        {{- if eq $scheme "https" }}
        {{- include "varve.clientMounts" . | nindent 8 }}
        - {name: member-tls, mountPath: /etc/varve/member, readOnly: true}
        {{- end }}
        {{- if $needsPassword }}
        - {name: password, mountPath: /etc/varve/auth, readOnly: true}
        {{- end }}
  volumes:
    {{- include "varve.dataVolumes" . | nindent 4 }}
    {{- if eq $scheme "https" }}
    {{- include "varve.clientVolumes" . | nindent 4 }}
    - name: member-tls
      secret: {secretName: {{ include "varve.name" . }}-member-tls, defaultMode: 0440}
    {{- end }}
    {{- if $needsPassword }}
    - name: password
      secret: {secretName: {{ include "varve.passwordSecret" . | quote }}, defaultMode: 0440}
    {{- end }}
{{- end }}

{{/*
Returns "true" if empty pods would create a cluster without the record in created.yaml, or nothing. With replicas they only
join, and a state in extraArgs or extraEnv is the operator's choice.
*/}}
{{- define "varve.needsRecord" -}}
{{- $hasState := list .Values.extraArgs .Values.extraEnv | toJson | regexMatch "(?i)initial.cluster.state" }}
{{- if not (or .Values.replicas $hasState) }}true{{ end }}
{{- end }}

{{/* Takes the root context and a pod name. Returns "true" or nothing. */}}
{{- define "varve.isReady" -}}
{{- $pod := lookup "v1" "Pod" (first .).Release.Namespace (last .) }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (eq .type "Ready") (eq .status "True") (not (dig "metadata" "deletionTimestamp" "" $pod)) }}true{{ end }}
{{- end }}
{{- end }}

{{/*
Takes the root context and a pod name. Returns "true" if the pod may be a voter, or nothing. A member passes its startup probe
long before it is ready, and exits when it is removed.
*/}}
{{- define "varve.isUp" -}}
{{- $isUp := include "varve.isReady" . }}
{{- range lookup "v1" "Pod" (first .).Release.Namespace (last .) | dig "status" "containerStatuses" list }}
{{- $isUp = or $isUp (and (eq .name "varve") .started) }}
{{- end }}
{{- if $isUp }}true{{ end }}
{{- end }}

{{/*
Takes the root context and the checksum of the new pod template. The StatefulSet controller ignores the disruption budget.
Before Kubernetes 1.37, it replaces pods from the highest ordinal down, even if one with a lower ordinal is not ready.
Since 1.37 (MaxUnavailableStatefulSet), it first deletes all pods that are not ready, and those may be voters.
Unless no member is up, only the last pod may therefore be unready.
*/}}
{{- define "varve.checkRollingUpdate" -}}
{{- $ := first . }}
{{- $name := include "varve.name" $ }}
{{- $procedure := "Follow \"Upgrades\" in docs/guide/src/helm.md." }}
{{- $installed := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- if and $installed (ne (last .) (dig "metadata" "annotations" "varve/pods-checksum" "" $installed)) }}
{{- $unready := list }}
{{- $anyIsUp := false }}
{{- /* Pods that this upgrade adds start with the new template. */}}
{{- range until (include "varve.size" $ | min $installed.spec.replicas | int) }}
{{- $member := printf "%s-%d" $name . }}
{{- $anyIsUp = or $anyIsUp (include "varve.isUp" (list $ $member)) }}
{{- if not (include "varve.isReady" (list $ $member)) }}
{{- $unready = append $unready $member }}
{{- else if $unready }}
{{- fail (printf "cannot update the pods while %s is not ready: that would also stop %s. %s" (last $unready) $member $procedure) }}
{{- end }}
{{- end }}
{{- if and $anyIsUp (gt (len $unready) 1) }}
{{- fail (printf "cannot update the pods while %s are not ready: that could stop several members at once. %s" (join ", " $unready) $procedure) }}
{{- end }}
{{- end }}
{{- end }}

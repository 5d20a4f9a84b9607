{{/* The fields that all pods share. */}}
{{- define "varve.pod" -}}
{{- /* A Service named etcd would otherwise set ETCD_* variables. */ -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $key, $value := pick .Values "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* Takes the root context and a component. Restore pods need this too, because they decide where volumes are created. */}}
{{- define "varve.placement" -}}
{{- $ := first . -}}
{{- $selector := set (include "varve.selector" $ | fromYaml) "app.kubernetes.io/component" (last .) -}}
topologySpreadConstraints:
  {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ toJson $selector }}
  {{- end }}
{{- with $.Values.affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "varve.container" -}}
{{- $image := .Values.image -}}
image: "{{ required "set image.repository to your build of packaging/Dockerfile" $image.repository }}:{{ $image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ $image.pullPolicy }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* Takes the root context and a pod name. The flags that a member and its restore must agree on. */}}
{{- define "varve.identityArgs" -}}
{{- $ := first . -}}
{{- $peers := list -}}
{{- /* A rejoin without a quorum needs a peer's URL. With replicas, no pod creates a cluster from this list. */ -}}
{{- range until (include "varve.size" $ | int | min 2 | max $.Values.members | int) -}}
{{- $name := printf "%s-%d" (include "varve.name" $) . -}}
{{- $peers = append $peers (printf "%s=%s:2380" $name (include "varve.url" (list $ $name))) -}}
{{- end -}}
- --name={{ last . }}
- --data-dir=/var/lib/varve/data
- --initial-advertise-peer-urls={{ include "varve.url" . }}:2380
- --initial-cluster={{ join "," $peers }}
- {{ $.Values.clusterToken | default (print $.Release.Namespace "/" (include "varve.name" $)) | print "--initial-cluster-token=" | quote }}
{{- end }}

{{- define "varve.dataMounts" -}}
- {name: data, mountPath: /var/lib/varve}
- {name: tmp, mountPath: /tmp}
{{- if .Values.archive.keySecret }}
- {name: archive-key, mountPath: /etc/varve/archive, readOnly: true}
{{- end }}
{{- range .Values.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "varve.dataVolumes" -}}
- {name: tmp, emptyDir: {}}
{{- with .Values.archive.keySecret }}
- name: archive-key
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* The next three configure varvectl. The mounts have no subPath, so the kubelet updates renewed files. */}}
{{- define "varve.clientEnv" -}}
{{- if ne .Values.tls.source "none" -}}
- {name: ETCDCTL_CACERT, value: /etc/varve/ca/ca.crt}
{{- if .Values.tls.clientCertAuth }}
- {name: ETCDCTL_CERT, value: /etc/varve/root/tls.crt}
- {name: ETCDCTL_KEY, value: /etc/varve/root/tls.key}
{{- end }}
{{- end }}
{{- end }}

{{- define "varve.clientMounts" -}}
{{- if ne .Values.tls.source "none" -}}
- {name: ca, mountPath: /etc/varve/ca, readOnly: true}
{{- if .Values.tls.clientCertAuth }}
- {name: root-tls, mountPath: /etc/varve/root, readOnly: true}
{{- end }}
{{- end }}
{{- end }}

{{- define "varve.clientVolumes" -}}
{{- if ne .Values.tls.source "none" -}}
- name: ca
  {{- if .Values.tls.caConfigMap }}
  configMap:
    name: {{ quote .Values.tls.caConfigMap }}
  {{- else }}
  secret:
    secretName: {{ include "varve.name" . }}-member-tls
  {{- end }}
    items: [{key: ca.crt, path: ca.crt}]
{{- if .Values.tls.clientCertAuth }}
- name: root-tls
  secret: {secretName: {{ include "varve.name" . }}-root-tls, defaultMode: 0440}
{{- end }}
{{- end }}
{{- end }}

{{/*
Records the membership on the volumes, which outlive the release. The API server rejects changes to a claim template,
so this also protects installations that cannot run the lookups in checks.yaml.
*/}}
{{- define "varve.claimAnnotations" -}}
varve/members: {{ quote .Values.members }}
varve/peer-scheme: {{ include "varve.scheme" . }}
{{- end }}

{{- define "varve.claimSpec" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: {storage: {{ quote .Values.storage.size }}}
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

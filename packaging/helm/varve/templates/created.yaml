{{- /*
Records that the cluster exists. Its pods then start with the state `existing`, so that lost volumes cannot lead to an
empty cluster without authentication. As a hook, the record is neither rolled back nor uninstalled.
*/ -}}
{{- $name := include "varve.name" . }}
{{- /* A lookup of a list is empty only under helm template, whose output may be applied all at once. */}}
{{- $canLookUp := lookup "v1" "PersistentVolumeClaim" .Release.Namespace "" }}
{{- if and (include "varve.needsRecord" .) (not .Values.restore) }}
{{- if and (not $canLookUp) (eq (int .Values.members) 1) }}
{{- fail "without access to the cluster, the chart cannot tell a new member from one that has lost its volume. Add --initial-cluster-state=new to extraArgs for the first deployment, and --initial-cluster-state=existing after that. Follow \"Install\" in docs/guide/src/helm.md." }}
{{- end }}
{{- $isRecorded := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-created")).data }}
{{- $hasClaim := false }}
{{- $isUp := false }}
{{- range until (int .Values.members) }}
{{- $hasClaim = or $hasClaim (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name .)) }}
{{- $isUp = or $isUp (include "varve.isUp" (list $ (printf "%s-%d" $name .))) }}
{{- end }}
{{- if and $isRecorded .Release.IsInstall (not $hasClaim) }}
{{- $isRecorded = false }}
---
# An installation without claims asks for a new cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "varve.metadata" (list . "-created") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install
{{- end }}
{{- if and $canLookUp (not $isRecorded) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "varve.metadata" (list . "-created") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # After the Job that waits for the cluster, which is the auth Job if there is one.
    helm.sh/hook-weight: "1"
data:
  ETCD_INITIAL_CLUSTER_STATE: existing
{{- if not (or .Values.auth.enabled $isUp) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "varve.metadata" (list . "-wait") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: {{ quote $name }}
        app.kubernetes.io/component: wait
    spec:
      {{- include "varve.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: wait
          {{- include "varve.container" . | nindent 10 }}
          command: [/usr/bin/varvectl]
          args: [endpoint, health, --dial-timeout=2m, --command-timeout=2m]
          env:
            - {name: ETCDCTL_ENDPOINTS, value: {{ include "varve.endpoint" . | quote }}}
            {{- include "varve.clientEnv" . | nindent 12 }}
          volumeMounts:
            {{- include "varve.clientMounts" . | nindent 12 }}
      volumes:
        {{- include "varve.clientVolumes" . | nindent 8 }}
{{- end }}
{{- end }}
{{- end }}

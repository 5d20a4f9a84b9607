{{- if .Values.restore }}
{{- $_ := required "a restore needs a new clusterToken" .Values.clusterToken }}
{{- range until (int .Values.members) }}
{{- $member := printf "%s-%d" (include "varve.name" $) . }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $member }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "varve.selector" $ | nindent 4 }}
  annotations:
    # The StatefulSet takes over this claim.
    helm.sh/resource-policy: keep
    varve/restore-job: {{ include "varve.name" $ }}-restore-{{ . }}
    {{- include "varve.claimAnnotations" $ | nindent 4 }}
spec:
  {{- include "varve.claimSpec" $ | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "varve.metadata" (list $ (printf "-restore-%d" .)) | nindent 2 }}
    app.kubernetes.io/component: restore
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: varve
        app.kubernetes.io/instance: {{ include "varve.name" $ | quote }}
        app.kubernetes.io/component: restore
    spec:
      {{- include "varve.pod" $ | nindent 6 }}
      {{- include "varve.placement" (list $ "restore") | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "varve.container" $ | nindent 10 }}
          command: [/usr/bin/varveutl]
          args:
            {{- toYaml $.Values.restore | nindent 12 }}
            {{- include "varve.identityArgs" (list $ $member) | nindent 12 }}
            {{- if and $.Values.archive.keySecret (eq (first $.Values.restore) "restore") }}
            - --archive-key-file=/etc/varve/archive/key
            {{- end }}
          env: {{ toJson $.Values.extraEnv }}
          {{- with $.Values.archive.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          volumeMounts:
            {{- include "varve.dataMounts" $ | nindent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $member }}}
        {{- include "varve.dataVolumes" $ | nindent 8 }}
{{- end }}
{{- end }}

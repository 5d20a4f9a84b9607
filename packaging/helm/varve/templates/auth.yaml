{{- $exists := lookup "v1" "Secret" .Release.Namespace (print (include "varve.name" .) "-root-password") }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) (not $exists) }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "varve.metadata" (list . "-root-password") | nindent 2 }}
  annotations:
    # The password belongs to the data. As a hook, it is neither rolled back nor uninstalled.
    helm.sh/hook: pre-install,pre-upgrade
data:
  password: {{ randAlphaNum 32 | b64enc | quote }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.restore) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "varve.metadata" (list . "-auth") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 4
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: {{ include "varve.name" . | quote }}
        app.kubernetes.io/component: auth
    spec:
      {{- include "varve.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: auth
          {{- include "varve.container" . | nindent 10 }}
          command: [/usr/bin/varvectl]
          args: [auth, enable, --root-password-file=/etc/varve/auth/password, --command-timeout=2m]
          env:
            - {name: ETCDCTL_ENDPOINTS, value: {{ include "varve.endpoint" . | quote }}}
            {{- include "varve.clientEnv" . | nindent 12 }}
          volumeMounts:
            - {name: password, mountPath: /etc/varve/auth, readOnly: true}
            {{- include "varve.clientMounts" . | nindent 12 }}
      volumes:
        - name: password
          secret: {secretName: {{ include "varve.passwordSecret" . | quote }}, defaultMode: 0440}
        {{- include "varve.clientVolumes" . | nindent 8 }}
{{- end }}

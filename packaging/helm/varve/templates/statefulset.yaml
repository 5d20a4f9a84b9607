{{- if not .Values.restore }}
{{- $scheme := include "varve.scheme" . }}
{{- $url := include "varve.url" (list . "$(POD_NAME)") }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "varve.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ quote .Release.Name }}
  replicas: {{ .Values.members }}
  # The first pod cannot become ready without the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "varve.selector" . | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "varve.pod" . | nindent 6 }}
      {{- include "varve.placement" (list . "member") | nindent 6 }}
      containers:
        - name: varve
          {{- include "varve.container" . | nindent 10 }}
          command: [/usr/bin/varve]
          args:
            {{- include "varve.identityArgs" (list . "$(POD_NAME)") | nindent 12 }}
            - --advertise-client-urls={{ $url }}:2379
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            {{- /* Helm reads numbers as floats, and would print 1e+06. */}}
            {{- $retention := .Values.autoCompactionRetention }}
            - {{ kindIs "string" $retention | ternary $retention (int64 $retention) | print "--auto-compaction-retention=" | quote }}
            {{- if gt (int .Values.members) 1 }}
            - --auto-rejoin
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
            - --peer-cert-allowed-hostname={{ .Release.Name }}-0.{{ include "varve.domain" . }}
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
            {{- include "varve.clientEnv" . | nindent 12 }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.archive.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Allow 30 minutes to open or restore a large database, or to receive a snapshot.
          startupProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            failureThreshold: 900
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            {{- include "varve.dataMounts" . | nindent 12 }}
            {{- if eq $scheme "https" }}
            {{- include "varve.clientMounts" . | nindent 12 }}
            - {name: member-tls, mountPath: /etc/varve/member, readOnly: true}
            {{- end }}
      volumes:
        {{- include "varve.dataVolumes" . | nindent 8 }}
        {{- if eq $scheme "https" }}
        {{- include "varve.clientVolumes" . | nindent 8 }}
        - name: member-tls
          secret: {secretName: {{ .Release.Name }}-member-tls, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
        annotations:
          {{- include "varve.claimAnnotations" . | nindent 10 }}
      spec:
        {{- include "varve.claimSpec" . | nindent 8 }}
{{- if gt (int .Values.members) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "varve.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "varve.selector" . | nindent 6 }}
{{- end }}
{{- end }}

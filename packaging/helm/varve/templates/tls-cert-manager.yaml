{{- if eq .Values.tls.source "cert-manager" }}
{{- $_ := required "tls.source=cert-manager needs tls.issuerRef.name" .Values.tls.issuerRef.name }}
{{- range .Values.tls.clientCertAuth | ternary (list "member" "root") (list "member") }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "varve.metadata" (list $ (print "-" .)) | nindent 2 }}
spec:
  secretName: {{ include "varve.name" $ }}-{{ . }}-tls
  issuerRef: {{ toJson $.Values.tls.issuerRef }}
  duration: {{ mul $.Values.tls.days 24 }}h
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  {{- if eq . "root" }}
  commonName: root
  usages: [digital signature, client auth]
  {{- else }}
  commonName: {{ include "varve.name" $ }}-member
  usages: [digital signature, client auth, server auth]
  ipAddresses: [127.0.0.1]
  dnsNames:
    {{- include "varve.dnsNames" $ | nindent 4 }}
  {{- end }}
{{- end }}
{{- end }}

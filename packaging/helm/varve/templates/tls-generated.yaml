{{- if eq .Values.tls.source "generated" }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace (print (include "varve.name" .) "-ca") }}
{{- $old := $secret.data | default dict }}
{{- $signer := first .Values.tls.cas }}
{{- with get $old "signer" | b64dec }}
{{- /* Pods see a Secret's change at different times, so the old and the new state must trust each other. */}}
{{- if not (and (has . $.Values.tls.cas) (hasKey $old (print $signer ".crt"))) }}
{{- fail (printf "tls.cas must include the current signer %q, and cannot start with a new CA. Follow \"CA rotation\" in docs/guide/src/helm.md." .) }}
{{- end }}
{{- end }}

{{- $data := dict "signer" (b64enc $signer) }}
{{- $bundle := "" }}
{{- range .Values.tls.cas }}
{{- $crt := print . ".crt" }}
{{- $key := print . ".key" }}
{{- if hasKey $old $crt }}
{{- $_ := required (printf "the Secret %s-ca has %s but no %s. Restore that Secret." (include "varve.name" $) $crt $key) (get $old $key) }}
{{- $data = merge $data (pick $old $crt $key) }}
{{- else }}
{{- $new := genCAWithKey (print (include "varve.name" $) " " .) 3650 (genPrivateKey "ecdsa") }}
{{- $data = merge $data (dict $crt (b64enc $new.Cert) $key (b64enc $new.Key)) }}
{{- end }}
{{- $bundle = print $bundle (get $data $crt | b64dec) }}
{{- end }}
{{- $ca := buildCustomCert (get $data (print $signer ".crt")) (get $data (print $signer ".key")) }}
{{- with lookup "v1" "Secret" .Release.Namespace (print (include "varve.name" .) "-member-tls") }}
{{- if not (dig "data" "ca.crt" "" . | b64dec | contains (trim $ca.Cert)) }}
{{- fail (printf "the Secret %s does not trust the CA %q, so a new certificate would lock out all clients. Restore the Secret %s-ca, or delete %[1]s to replace the CA." .metadata.name $signer (include "varve.name" $)) }}
{{- end }}
{{- $unknown := get .data "ca.crt" | b64dec }}
{{- range omit $old "signer" }}
{{- $unknown = replace (b64dec . | trim) "" $unknown }}
{{- end }}
{{- range $.Values.tls.cas }}
{{- if and (contains "BEGIN CERTIFICATE" $unknown) (not (hasKey $old (print . ".crt"))) }}
{{- fail (printf "the Secret %s-member-tls trusts a CA that %[1]s-ca lacks, and a new CA %[2]q would replace it. Restore the Secret %[1]s-ca. If it is lost, first upgrade without %[2]q in tls.cas, which locks out the clients that use the lost CA." (include "varve.name" $) .) }}
{{- end }}
{{- end }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "varve.metadata" (list . "-ca") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  {{- toYaml $data | nindent 2 }}

{{- /* Templates cannot read an expiry time, so every upgrade renews the certificates. */}}
{{- $days := int .Values.tls.days }}
{{- $names := include "varve.dnsNames" . | fromYamlArray }}
{{- $issued := dict "member" (genSignedCertWithKey (print (include "varve.name" .) "-member") (list "127.0.0.1") $names $days $ca (genPrivateKey "ecdsa")) }}
{{- if .Values.tls.clientCertAuth }}
{{- $_ := set $issued "root" (genSignedCertWithKey "root" nil nil $days $ca (genPrivateKey "ecdsa")) }}
{{- end }}
{{- range $name, $certificate := $issued }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "varve.metadata" (list $ (printf "-%s-tls" $name)) | nindent 2 }}
  annotations:
    # Pods still mount this Secret after a change of tls.source or tls.clientCertAuth.
    helm.sh/resource-policy: keep
data:
  ca.crt: {{ b64enc $bundle }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}

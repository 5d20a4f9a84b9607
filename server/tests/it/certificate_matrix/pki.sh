# shellcheck shell=bash
# Functions for the recipes in chains.txt and keys.txt. Each writes NAME.crt and NAME.key.
# Extra arguments are X.509 extensions in OpenSSL's syntax; with none the certificate is version 1.
# KEY, SUBJECT, MASK (ASN.1 string types), DAYS and SIGN (options for `openssl x509`) override defaults.
set -eu
export CA=basicConstraints=critical,CA:TRUE SAN=subjectAltName=DNS:localhost,IP:127.0.0.1

# issue NAME ISSUER [EXTENSION...]: self-signed if ISSUER is NAME. Reuses an existing NAME.key.
issue() {
    local name=$1 issuer=$2 key=${KEY:-P-256} options
    shift 2
    if [ ! -e "$name.key" ]; then
        case $key in
            rsa*) openssl genrsa "${key#rsa}" ;;
            ed*) openssl genpkey -algorithm "$key" ;;
            *) openssl genpkey -algorithm EC -pkeyopt "ec_paramgen_curve:$key" ;;
        esac > "$name.key"
    fi
    read -ra options <<< "-days ${DAYS:-90} ${SIGN:-}"
    if [ "$issuer" = "$name" ]; then
        options+=(-signkey "$name.key")
    else
        options+=(-CA "$issuer.crt" -CAkey "$issuer.key")
    fi
    if [ $# -gt 0 ]; then
        printf '%s\n' "$@" > extensions
        options+=(-extfile extensions)
    fi
    printf '[req]\ndistinguished_name=dn\nstring_mask=%s\n[dn]\n' "${MASK:-utf8only}" > req.cnf
    openssl req -new -config req.cnf -utf8 -key "$name.key" -subj "${SUBJECT:-/CN=$name}" -out csr
    openssl x509 -req -in csr -out "$name.crt" "${options[@]}"
    # Append the intermediates.
    if [ "$issuer" != "$name" ] && [ "$issuer" != ca ]; then cat "$issuer.crt" >> "$name.crt"; fi
}

# A root, an intermediate below it, and a leaf below whichever of them is lower.
root() { issue ca ca "$CA" "$@"; }
sub() { issue sub ca "$CA" "$@"; }
leaf() {
    if [ -e sub.crt ]; then issue leaf sub "$SAN" "$@"; else issue leaf ca "$SAN" "$@"; fi
}

# rekey COMMAND...: re-encodes leaf.key with an openssl command.
rekey() {
    openssl "$@" -in leaf.key -out new.key
    mv new.key leaf.key
}

#!/bin/bash
# Writes the seeds again, with new keys. Needs keytool, and OpenSSL 3.0 or 3.1: later ones write version 3 by default.
set -euo pipefail
seeds=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
mkdir pkcs12 x509

# certificate NAME ISSUER SUBJECT [EXTENSION...]. Without extensions, it has version 1.
certificate() {
    local options=(-CA "$2.pem" -CAkey "$2.key")
    if [[ $1 == "$2" ]]; then options=(-key "$1.key"); fi
    printf '%s\n' "${@:4}" >extensions
    if (($# > 3)); then options+=(-extfile extensions); fi
    openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout "$1.key" -utf8 -subj "$3" -out request
    openssl x509 -req -in request -days 36500 "${options[@]}" -out "$1.pem"
}

# chain LEAF ISSUER...
chain() {
    for name; do openssl x509 -in "$name.pem" -outform DER; done >"x509/$1.der"
}

# store NAME OPTION...
store() {
    openssl pkcs12 -export -in host.pem -inkey host.key -iter 1 -passout pass:apassword -out "pkcs12/$1.p12" "${@:2}"
}

ca=basicConstraints=critical,CA:TRUE
certificate root root /CN=root $ca keyUsage=keyCertSign
certificate team root /CN=team $ca \
    'nameConstraints=permitted;DNS:example,permitted;IP:10.0.0.0/255.0.0.0,permitted;IP:fd00::/ff00::,excluded;DNS:db.example'
certificate host team '/CN=zk-*.example' keyUsage=digitalSignature extendedKeyUsage=clientAuth,serverAuth nsCertType=client,server
certificate ipv4 team /CN=10.0.0.1 extendedKeyUsage=anyExtendedKeyUsage
certificate ipv6 team /CN=fd00::1 subjectAltName=DNS:zk-1.example
certificate names root '/DC=a/C=DE/ST=b/L=ü/street=c/O= d,e /OU=f+UID=g/emailAddress=h@example' \
    'subjectAltName=DNS:*.example,IP:10.0.0.1,IP:fd00::1,URI:zkensemble-issue:1'
certificate version1 root /CN=zk-1.example
for leaf in host ipv4 ipv6; do chain $leaf team root; done
for leaf in team names version1; do chain $leaf root; done
cat host.pem team.pem root.pem >x509/chain.pem

cat team.pem root.pem >issuers.pem
store plain -keypbe NONE -certpbe NONE -certfile issuers.pem
store encrypted -keypbe AES-128-CBC -certpbe AES-256-CBC
store java -certpbe NONE
keytool -importcert -noprompt -file root.pem -keystore pkcs12/java.p12 -storepass apassword
openssl pkcs8 -topk8 -in host.key -v2 aes-256-cbc -v2prf hmacWithSHA512 -iter 1 -passout pass:apassword -out key.pem
cat key.pem host.pem >pkcs12/encrypted-key.pem

cp -R pkcs12 x509 "$seeds"

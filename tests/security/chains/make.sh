# Makes the chains of chains.rs: NAME.key and NAME.pem for each client, and trust.pem with the roots.

# cert NAME ISSUER EXTENSIONS [FLAGS], with | between the lines of the extensions. A root's ISSUER is -.
cert() {
    name=$1 by=$2
    printf '[req]\ndistinguished_name=dn\nx509_extensions=e\n[dn]\n[e]\nsubjectKeyIdentifier=hash|%s\n' "$3" | tr '|' '\n' > $name.cnf
    shift 3
    [ $by = - ] || set -- -CA $by.crt -CAkey $by.key "$@"
    openssl req -x509 -config $name.cnf -newkey ec -pkeyopt ec_paramgen_curve:${curve:-P-256} -nodes -subj /O=shop/CN=$name \
        -keyout $name.key -out $name.crt "$@"
    if [ $by = - ]; then : > $name.pem; cat $name.crt >> trust.pem; else cat $name.crt $by.pem > $name.pem; fi
}
CA=basicConstraints=critical,CA:TRUE
# below NAME EXTENSIONS_OF_ITS_AUTHORITY ITS_OWN [FLAGS]
below() { client=$1 own=$3; cert $client-ca top "$CA|$2" -subj "/O=shop/CN=CA of $client"; shift 3; cert $client $client-ca "$own" "$@"; }

cert top - "$CA"
cert plain top ''
cert authority top "$CA"
cert sha512 top '' -sha512
cert sha1 top '' -sha1
cert sha224 top '' -sha224
curve=P-384; cert root384 - "$CA"; curve=P-521; cert root521 - "$CA" -sha512; curve=
cert p384-sha512 root384 '' -sha512
for hash in sha256 sha384 sha512; do cert p521-$hash root521 '' -$hash; done
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -subj /O=shop/CN=root521 -keyout twin.key -out twin.crt; : > twin.pem
cert p521-forged twin authorityKeyIdentifier=none -sha512

cert signs top keyUsage=critical,digitalSignature
cert agrees top keyUsage=keyAgreement
cert any-usage top extendedKeyUsage=anyExtendedKeyUsage
cert server-usage top extendedKeyUsage=serverAuth
cert netscape-client top nsCertType=client
cert netscape-server top nsCertType=server
cert unknown-critical top 1.2.3.4=critical,ASN1:NULL
cert critical-points top crlDistributionPoints=critical,URI:http://lists.invalid/a
cert no-names top '' -subj /
below signs-lists keyUsage=cRLSign ''
below signs-certificates keyUsage=keyCertSign ''
below for-servers extendedKeyUsage=serverAuth ''
cert list-root - "$CA|keyUsage=cRLSign"; cert of-list-root list-root ''
cert of-plain plain ''
cert short top "$CA,pathlen:0"; cert deep short "$CA"; cert too-deep deep ''
cert other-key-id top 'authorityKeyIdentifier=none|2.5.29.35=DER:3003800107'
cert other-serial top 'authorityKeyIdentifier=none|2.5.29.35=DER:3008a103820161820107'
cert same-serial top authorityKeyIdentifier=keyid,issuer:always

REQUIRED=policyConstraints=critical,requireExplicitPolicy:0
below critical-policy certificatePolicies=critical,2.5.29.32.0 ''
cert qualified-ca top "$CA|certificatePolicies=1.2.3" -subj '/O=shop/CN=CA of qualified'
cert qualified qualified-ca 'certificatePolicies=critical,@p|[p]|policyIdentifier=1.2.3|CPS=http://policy.invalid/'
below policy-met "certificatePolicies=1.2.3|$REQUIRED" certificatePolicies=1.2.3
cert policy-other policy-met-ca certificatePolicies=1.2.4
cert policy-any policy-met-ca certificatePolicies=2.5.29.32.0
below policy-missing 'certificatePolicies=1.2.3|policyConstraints=requireExplicitPolicy:1' ''
below policy-later 'certificatePolicies=1.2.3|policyConstraints=requireExplicitPolicy:2' ''
below any-inhibited "certificatePolicies=1.2.3|$REQUIRED|inhibitAnyPolicy=critical,0" certificatePolicies=2.5.29.32.0
below mapped "certificatePolicies=1.2.3|$REQUIRED|policyMappings=critical,1.2.3:1.2.4" certificatePolicies=1.2.4
cert unmapped mapped-ca certificatePolicies=1.2.3
below any-mapped 'certificatePolicies=1.2.3|policyMappings=1.2.3:2.5.29.32.0' ''
cert no-mapping top "$CA|certificatePolicies=1.2.3|$REQUIRED,inhibitPolicyMapping:0"
cert maps no-mapping "$CA|certificatePolicies=1.2.3|policyMappings=1.2.3:1.2.4"; cert mapping-inhibited maps certificatePolicies=1.2.4

below subject-in 'nameConstraints=critical,permitted;dirName:d|[d]|O=shop' ''
cert subject-out subject-in-ca '' -subj /O=bank/CN=a
cert subject-case subject-in-ca '' -subj /O=SHOP/CN=a
cert second-subject-out subject-in-ca 'subjectAltName=dirName:d|[d]|O=bank'
below not-excluded 'nameConstraints=critical,excluded;dirName:d|[d]|O=big bank' ''
cert excluded not-excluded-ca '' -subj '/O=Big  BANK/CN=a'
cert excluded-wide not-excluded-ca '' -utf8 -subj '/O=ｂig bank/CN=a'
below host-in 'nameConstraints=critical,permitted;DNS:shop.test,permitted;IP:10.0.0.0/255.0.0.0' subjectAltName=DNS:a.shop.test,IP:10.1.1.1
cert host-out host-in-ca subjectAltName=DNS:a.shop.test,DNS:myshop.test
cert address-out host-in-ca subjectAltName=DNS:a.shop.test,IP:11.1.1.1
cert name-in host-in-ca '' -subj /CN=a.shop.test
cert name-out host-in-ca '' -subj /CN=admin
cert name-address-out host-in-ca '' -subj /CN=11.1.1.1
cert name-no-host host-in-ca '' -subj '/CN=Ann Smith'
below mail-in 'nameConstraints=critical,permitted;email:shop.test' subjectAltName=email:a@shop.test
cert mail-out mail-in-ca '' -subj /CN=a/emailAddress=a@bank.test
below uri-in 'nameConstraints=critical,permitted;URI:shop.test' subjectAltName=URI:spiffe://shop.test/a
cert uri-out uri-in-ca subjectAltName=URI:spiffe://bank.test/a
below with-maximum 2.5.29.30=critical,DER:300aa0083006820161810101 '' -subj '/CN=Ann Smith'
cert bound-root - "$CA|nameConstraints=critical,permitted;DNS:shop.test"
cert root-name bound-root ''
cert root-host-out bound-root subjectAltName=DNS:bank.test

# Makes the good inputs of ../stores.rs anew: sh -e make.sh, in this folder. The keys protect nothing.
work=$(mktemp -d)
# cert NAME EXTENSIONS [FLAGS], with | between the lines of the extensions.
cert() {
    name=$1
    printf '[req]\ndistinguished_name=dn\nx509_extensions=e\n[dn]\n[e]\n%s\n' "$2" | tr '|' '\n' > $work/cnf
    shift 2
    openssl req -x509 -config $work/cnf -newkey ed25519 -nodes -days 36500 -keyout $work/$name.key -out $work/$name.crt "$@"
    openssl x509 -in $work/$name.crt -outform DER -out $name.der
}
cert root basicConstraints=CA:TRUE -subj /CN=root
cert middle 'basicConstraints=CA:TRUE|keyUsage=keyCertSign|certificatePolicies=critical,1.2.3|policyMappings=1.2.3:1.2.4
policyConstraints=requireExplicitPolicy:0,inhibitPolicyMapping:1|inhibitAnyPolicy=1|authorityKeyIdentifier=keyid,issuer:always
nameConstraints=permitted;DNS:localhost,permitted;IP:10.0.0.0/255.0.0.0,permitted;email:a.test,permitted;URI:a.test,permitted;dirName:p,excluded;dirName:x
[p]|O=shop|[x]|O=shop|OU=x' -subj /CN=middle -CA $work/root.crt -CAkey $work/root.key
cert own 'keyUsage=digitalSignature|extendedKeyUsage=serverAuth|nsCertType=server|certificatePolicies=1.2.4
subjectAltName=DNS:localhost,IP:10.0.0.1,email:a@a.test,URI:spiffe://a.test/b' \
    -subj /O=shop/CN=own -CA $work/middle.crt -CAkey $work/middle.key

p12() {
    name=$1; shift
    openssl pkcs12 -export -inkey $work/own.key -in $work/own.crt -certfile $work/middle.crt -passout pass:hunter2 -iter 2 -out $name "$@"
}
p12 new.p12 -nomac -certpbe aes-256-cbc
p12 old.p12 -nomac -legacy -certpbe PBE-SHA1-RC2-40
p12 open.p12 -certpbe NONE
rm -f keys.jks
keytool -importkeystore -srckeystore open.p12 -srcstorepass hunter2 -destkeystore keys.jks -deststoretype JKS -deststorepass hunter2
keytool -importcert -noprompt -keystore keys.jks -storepass hunter2 -alias root -file root.der
rm -r $work

# Writes the certificates, and the password file for the user $2 with the password $3. $1 is the name of the site.
certificate() {
    name=$1
    shift
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$name" \
        -keyout "$name.key" -out "$name.pem" "$@"
}
certificate public-ca
certificate company-ca
certificate site -CA public-ca.pem -CAkey public-ca.key -addext "subjectAltName=DNS:$1" -addext basicConstraints=CA:FALSE
echo "$2:$(openssl passwd -apr1 "$3")" >passwords
echo "198.18.1.2 $1" >names
mkdir files

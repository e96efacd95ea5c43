#!/bin/sh
# Creates the Secrets NAME-keys and NAME-tls, and adds the certificates that REPLICAS pods still lack.
#
#   packaging/kubernetes/secrets.sh [--renew] NAME REPLICAS [KUBECTL_FLAGS]    such as --namespace prod
#
# It changes nothing that exists, except that --renew replaces the certificates of all pods. The CA's key stays in the
# directory CERTS (default certs). HOSTS has further names for HTTPS, separated by commas. Set DROVER_CLUSTER and
# DROVER_ROLES if node.toml sets cluster or roles. It needs drover, kubectl and openssl.
set -eu

fail() {
	echo "secrets.sh: $*" >&2
	exit 1
}

renew=
if [ "${1-}" = --renew ]; then
	renew=1
	shift
fi
name=${1-} replicas=${2-} certs=${CERTS:-certs} cluster=${DROVER_CLUSTER:-drover}
case $name:$replicas in
[!a-z]* | *: | *:0* | *:*[!0-9]*) fail "usage: secrets.sh [--renew] NAME REPLICAS [KUBECTL_FLAGS]" ;;
esac
shift 2
for program in drover kubectl openssl; do
	command -v $program >/dev/null || fail "$program is not in PATH"
done
new=$(mktemp -d)
trap 'rm -rf "$new"' EXIT
trap 'exit 1' INT TERM
mkdir "$new/keys" "$new/tls"

found=$(kubectl "$@" get secret "$name-keys" --ignore-not-found -o name)
if [ -z "$found" ]; then
	key=$(openssl rand -base64 32)
	printf %s "$key" >"$new/keys/gossip"
	for role in admin client read; do
		key=$(openssl rand -hex 16)
		printf %s "$key" >"$new/keys/$role"
	done
	kubectl "$@" create secret generic "$name-keys" --from-file="$new/keys"
fi
namespace=$(kubectl "$@" get secret "$name-keys" -o jsonpath='{.metadata.namespace}')

found=$(kubectl "$@" get secret "$name-tls" --ignore-not-found -o name)
if [ -z "$found" ]; then
	[ -e "$certs/ca.pem" ] || drover tls ca --out "$certs" --cluster "$cluster"
	kubectl "$@" create secret generic "$name-tls" --from-file="$certs/ca.pem"
fi
# The nodes would reject the certificates of another CA.
[ -e "$certs/ca.pem" ] && [ -e "$certs/ca-key.pem" ] ||
	fail "$certs lacks ca.pem or ca-key.pem: set CERTS to the directory with the CA of $name-tls"
trusted=$(kubectl "$@" get secret "$name-tls" -o go-template='{{index .data "ca.pem" | base64decode}}')
case $(printf %s "$trusted" | tr -d '\r\n') in
*"$(tr -d '\r\n' <"$certs/ca.pem")"*) ;;
*) fail "ca.pem in $name-tls lacks the CA in $certs: set CERTS to the right directory, or add that CA first" ;;
esac

present=$(kubectl "$@" get secret "$name-tls" -o go-template='{{range $file, $_ := .data}} {{$file}} {{end}}')
needs() { [ -n "$renew" ] || case $present in *" $1 "*) false ;; esac }
i=0
while [ $i -lt "$replicas" ]; do
	pod=$name-$i service=$name-http.$namespace i=$((i + 1))
	if needs "$pod.pem"; then
		drover tls cert --ca "$certs" --out "$new/tls" --name "$pod" --cluster "$cluster" \
			--roles "${DROVER_ROLES:-coordinator,compute}" >/dev/null
	fi
	if needs "$pod-http.pem"; then
		hosts=localhost,$name-http,$service,$service.svc,$service.svc.cluster.local,$pod.$name.$namespace.svc
		drover tls cert --ca "$certs" --out "$new/tls" --name "$pod" --http "$hosts${HOSTS:+,$HOSTS}" >/dev/null
	fi
done

data=
for file in "$new"/tls/*; do
	[ -e "$file" ] || continue
	data="$data${data:+,}\"${file##*/}\":\"$(openssl base64 -A <"$file")\""
done
if [ -z "$data" ]; then
	echo "$name-tls already has the certificates of $replicas pods"
else
	printf '{"data":{%s}}' "$data" >"$new/patch"
	kubectl "$@" patch secret "$name-tls" --type merge --patch-file "$new/patch"
fi

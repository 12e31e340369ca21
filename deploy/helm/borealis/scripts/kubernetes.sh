# shellcheck shell=bash
# What the pods' scripts need to call Kubernetes.

account=/etc/borealis/account
release=${POD%-*}

# Sends a request about a resource of the pod's namespace, in the API group of $1. No secret appears in a command line.
kubernetes() {
    local host=$KUBERNETES_SERVICE_HOST
    [[ $host != *:* ]] || host=[$host]
    curl --fail --silent --show-error --max-time 10 --noproxy '*' --cacert $account/ca.crt \
        --header @<(echo "Authorization: Bearer $(<$account/token)") "${@:3}" \
        "https://$host:$KUBERNETES_SERVICE_PORT/$1/namespaces/$(<$account/namespace)/$2"
}

# The same for one of the release's Secrets.
request() { kubernetes api/v1 "secrets/$release-$1" "${@:2}"; }

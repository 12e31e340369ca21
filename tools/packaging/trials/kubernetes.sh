#!/bin/bash
# Installs the release's chart in Kubernetes, and commits through an update, drains, a lost volume and new addresses of all pods.
# The variable ENGINE may select mariadb or mysql.
# shellcheck source=tools/packaging/trials/common.sh
. tools/packaging/trials/common.sh
# shellcheck source=tools/packaging/trials/nodes.sh
. tools/packaging/trials/nodes.sh

engine=${ENGINE:-postgresql}
secret() { kubectl get secret "$1" --output json | jq -er ".data[\"$2\"] | @base64d"; }
borealis() { kubectl exec db-1 -- borealis "$@"; }
is_redundant() { borealis status --check | grep '3 hosts in 3 zones; survives the loss of any one host$'; }
is_rolled_out() {
    kubectl get statefulset db --output json |
        jq -e '.metadata.generation == .status.observedGeneration and .status.updatedReplicas == 3 and .status.readyReplicas == 3'
}
ready_pods() {
    kubectl get pods --output json | jq -er '.items[] | select(.status.containerStatuses[0].ready and .metadata.deletionTimestamp == null).metadata.uid'
}

# Runs a client on a node, which resolves names and reaches Services as a pod does.
client() {
    nsenter --net=/run/netns/node-1 unshare --mount sh -ec "mount --bind $folder/resolv.conf /etc/resolv.conf; exec timeout 60 \"\$@\"" sh "$@"
}

# The client verifies the certificate against the name of the Service in $2.
sql() {
    local host=${2:-db}.default.svc
    if [ "$engine" = postgresql ]; then
        PGPASSWORD=$password client psql -qAt "host=$host user=$user dbname=postgres sslmode=verify-full sslrootcert=$folder/ca.crt connect_timeout=5" -c "$1"
    else
        MYSQL_PWD=$password client mariadb -N --host "$host" --user "$user" --ssl-ca "$folder/ca.crt" --ssl-verify-server-cert --connect-timeout 5 \
            -e "CREATE DATABASE IF NOT EXISTS trial; USE trial; $1"
    fi
}

check() {
    await is_rolled_out
    await is_redundant
    check_ledger
    kubectl get pods --output wide --no-headers
}

step "Kubernetes starts"
start_kubernetes
trap 'kubectl describe pods >"$folder/pods.log"' EXIT
printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' $control >"$folder/resolv.conf"
mkdir -p "$folder/store/backups"
export MINIO_ROOT_USER=trial MINIO_ROOT_PASSWORD=trial-password MINIO_UPDATE=off
daemon minio minio server --address $control:9000 "$folder/store"
kubectl create secret generic bucket --from-literal AWS_ACCESS_KEY_ID=$MINIO_ROOT_USER --from-literal AWS_SECRET_ACCESS_KEY=$MINIO_ROOT_PASSWORD
openssl rand -hex 32 | kubectl create secret generic master-key --from-file key=/dev/stdin
cat >"$folder/values.yaml" <<YAML
create: {engine: $engine}
masterKeySecret: master-key
backup: {url: "s3://backups/trial", credentialsSecret: bucket, arguments: ["--endpoint=http://$control:9000"]}
resources: {requests: {cpu: 1, memory: 4Gi}, limits: {memory: 4Gi}}
YAML
chart=("$release"/borealis-*.tgz --values "$folder/values.yaml" --timeout 15m)

step "helm install"
helm install db "${chart[@]}"
kubectl wait statefulset/db --for=jsonpath='{.status.readyReplicas}'=3 --timeout 15m
is_redundant
user=$(secret db-superuser username) password=$(secret db-superuser password)
secret db-superuser ca.crt >"$folder/ca.crt"
start_ledger
check
[ "$engine" != postgresql ] || [ "$(sql 'SELECT pg_is_in_recovery()' db-reader)" = t ]
echo "user = $(secret db-metrics username):$(secret db-metrics password)" |
    client curl --fail --silent --show-error --config - --cacert "$folder/ca.crt" https://db-api.default.svc.cluster.local:5482/metrics >"$folder/metrics"
[ "$(grep -c '^borealis_host_up.* 1$' "$folder/metrics")" = 3 ]

step "a drain, which keeps a second one and an update waiting"
kubectl drain node-2 --delete-emptydir-data
helm upgrade db "${chart[@]}" --set 'service.additionalNames={db.example.com}' >/dev/null
ready=$(ready_pods)
if kubectl drain node-3 --delete-emptydir-data --timeout 30s; then exit 1; fi
[ "$(ready_pods)" = "$ready" ]
check_ledger

step "the update"
kubectl uncordon node-2 node-3
check
kubectl exec db-0 -- openssl x509 -in /var/lib/borealis/data/tls/server.crt -noout -checkhost db.example.com | grep 'does match'

step "a drain of another node"
kubectl drain node-3 --delete-emptydir-data
check_ledger
kubectl uncordon node-3
check

step "the first pod loses its volume"
add_volume "$(kubectl get pod db-0 --output 'jsonpath={.spec.nodeName}')"
kubectl delete pvc data-db-0 --wait=false
kubectl delete pod db-0 --grace-period 1
check

step "the release is removed and installed again, and all pods get new addresses"
helm uninstall db --wait --cascade foreground
helm install db "${chart[@]}" >/dev/null
check
borealis backup now
borealis host list
step "the trial has passed"

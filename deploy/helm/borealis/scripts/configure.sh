#!/bin/bash
# Applies the chart's values and fills its Secrets, after each start of a pod. The entry point repeats it until it succeeds.
set -euo pipefail
shopt -s inherit_errexit

# shellcheck source=deploy/helm/borealis/scripts/kubernetes.sh
. "${0%/*}/kubernetes.sh"

# Stores the entries that a jq filter makes of a command's output, and the certificate authority.
store() {
    local entries
    entries=$("${@:3}" --json | jq --rawfile ca "$BOREALIS_DIR/tls/ca.crt" "{stringData: ($2 + {\"ca.crt\": \$ca})}")
    echo "$entries" | request "$1" --request PATCH --header 'Content-Type: application/merge-patch+json' --data @- --output /dev/null
}

# Changes a setting and runs a command, unless the setting has this value.
configure() {
    local value
    value=$(borealis config get "$1")
    [ "$value" = "$2" ] || { borealis config set "$1" "$2" && "${@:3}"; }
}

# A key's secret is printed only once, so a key that has not reached the Secret is replaced.
store_metrics_key() {
    local stored keys
    stored=$(request metrics | jq -r '.data.username // "" | @base64d')
    keys=$(borealis key list --json)
    case $(jq -r '.[] | select(.name == "prometheus") | .access_key_id' <<<"$keys") in
        '') ;;
        "$stored") return ;;
        *) borealis key remove --yes prometheus ;;
    esac
    store metrics '{username: .access_key_id, password: .secret_access_key}' borealis key add prometheus --read-only
}

configure_backup() {
    local arguments
    case $BOREALIS_BACKUP in '' | none) return ;; esac
    mapfile -t arguments < <(jq -r '.arguments[]' <<<"$CHART_BACKUP")
    borealis backup store set "$BOREALIS_BACKUP" "${arguments[@]}"
    borealis backup on --keep "$(jq -r .keep <<<"$CHART_BACKUP")"
}

configure allow "$CHART_ALLOW" borealis restart api
configure api-remote on borealis restart api

# Once the cluster has its token, no pod's readiness waits for the backup store or for Kubernetes.
[ ! -s "$BOREALIS_JOIN_TOKEN_FILE" ] || touch /tmp/configured

if [ "$POD" = "$BOREALIS_FIRST_HOST" ]; then
    store superuser '{username: (.url | capture("//(?<name>[^:]*)").name), password}' borealis connection-string
    store_metrics_key
    configure_backup
    # The token comes last, so that an installation does not succeed without its backup.
    has_token=$(request join | jq '.data.token != null')
    $has_token || store join '{token}' borealis host invite --reusable
fi
touch /tmp/configured

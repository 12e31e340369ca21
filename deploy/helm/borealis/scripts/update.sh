#!/bin/bash
# Evicts this pod once the StatefulSet has another template. The disruption budget refuses that unless both other pods are ready.
set -uo pipefail
# shellcheck source=deploy/helm/borealis/scripts/kubernetes.sh
. "${0%/*}/kubernetes.sh"

while sleep 10; do
    wanted=$(kubernetes apis/apps/v1 "statefulsets/$release" | jq -er .status.updateRevision) || continue
    [ "$wanted" != "$POD_REVISION" ] || continue
    if jq -n '{apiVersion: "policy/v1", kind: "Eviction", metadata: {name: env.POD}}' |
        kubernetes api/v1 "pods/$POD/eviction" --header 'Content-Type: application/json' --data @- --output /dev/null; then
        echo "this pod is replaced with the revision $wanted"
        exit
    fi
    echo "this pod is updated when the other two are ready"
done

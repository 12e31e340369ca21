#!/bin/sh
# Succeeds if this host takes clients and has its zone's share of the volume, so that another host may be stopped.
# With --started it must also vote in the metadata store, run its instances, and have caught up in every cluster.
#
# Invariant: the failure of another host, or of the metadata store after the start, never fails this check.
set -eu

is_strict=false
[ "${1:-}" != --started ] || is_strict=true

# Prints what this host lacks, from the status of one cluster.
# shellcheck disable=SC2016
lacks='
    (first(.hosts[]? | select(.local)) // {zone: $zone}) as $own | (.volume.quorum.missing // []) as $missing |
    (.storage[] | select(.zone == $own.zone) |
        if .host != $own.name then "\(.name) of \(.host) has yet to pass its segments on"
        elif .state != "available" then "\(.name) is \(.state)"
        elif .name | IN($missing[]) then "\(.name) is missing from the quorum"
        else empty end),
    (.metadata_hosts // {} | select($own.name and .[$own.name] != true and ($strict or any(.[]))) |
        "this host has no vote in the metadata store"),
    (.instances[] | select($strict and .host == $own.name and .failure == null and (.state | IN("starting", "waiting-for-quorum"))) | "\(.name) is \(.state)")
'

check() {
    status=$(borealis status --json "$@")
    lacking=$(echo "$status" | jq -r --argjson strict "$is_strict" --arg zone "${BOREALIS_ZONE:-a}" "$lacks")
    [ -z "$lacking" ] || { echo "$lacking" && exit 1; }
}

check
if [ "$(echo "$status" | jq '.hosts | length')" -gt 1 ]; then
    curl --fail --silent --show-error --noproxy '*' --max-time 2 --output /dev/null http://127.0.0.1:5481/ready
else
    borealis status --check || [ $? = 3 ]
fi
if $is_strict; then
    for cluster in $(echo "$status" | jq -r '.clusters[] | select(.name != "main") | .name'); do
        check --cluster "$cluster"
    done
fi

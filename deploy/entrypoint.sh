#!/bin/sh
# Starts this container's host, joins a cluster, or creates one. The arguments are options for creating a cluster.
# docs/deploy/containers.md describes the variables.
#
# Invariant: a host that has a join token never creates a cluster. The token shows that one exists, even if no member answers.
set -eu

name=$(uname -n)
zone=${BOREALIS_ZONE:-a}
advertised=${BOREALIS_ADVERTISE:-$name}
token_file=${BOREALIS_JOIN_TOKEN_FILE:-}
backup=${BOREALIS_BACKUP:-}

# An interrupted --restore or --import begins again, so it needs the arguments.
is_created() {
    [ -e "$BOREALIS_DIR/cluster.json" ] && ! tr -d ' \n' <"$BOREALIS_DIR/cluster.json" | grep -qF '"key":"","stage":"unfinished"'
}

is_first() { [ "${BOREALIS_FIRST_HOST:-$name}" = "$name" ]; }

has_token() { [ -n "${BOREALIS_JOIN_TOKEN:-}" ] || [ -s "$token_file" ]; }

# Repeats a command until it succeeds.
retry() {
    until "$@"; do sleep 2; done
}

# The exit code 3 means that the cluster is degraded, and commits.
can_commit() { borealis status --check >/dev/null 2>&1 || [ $? = 3 ]; }

# A host that has lost its volume joins under a new name. Borealis refuses the removal of the former one if a quorum needs it.
remove_former_identities() {
    hosts=$(borealis host list --json) || return
    former=$(echo "$hosts" | jq -r '(.[] | select(.local)) as $own | .[] | select((.reachable or .local | not) and .address == $own.address) | .name') || return
    for host in $former; do
        borealis host remove --yes "$host" || return
    done
}

write_token() {
    (umask 077 && borealis host invite --reusable --json | jq -er .token >"$token_file.new") && mv "$token_file.new" "$token_file"
}

start_backup() {
    case $backup in '' | none) return ;; esac
    # shellcheck disable=SC2086 # The variable has several options.
    borealis backup store set "$backup" ${BOREALIS_BACKUP_OPTIONS:-} && borealis backup on
}

complete_start() {
    retry can_commit
    if [ -n "${BOREALIS_JOIN:-}" ] && has_token; then
        retry remove_former_identities
    elif [ -n "$token_file" ] && [ -w "${token_file%/*}" ]; then
        # The other hosts wait for the token, so no cluster forms without its backup.
        retry start_backup
        retry write_token
    fi
    retry "${BOREALIS_AFTER_START:-true}"
}

# Becomes `borealis`.
run() {
    if [ -n "${BOREALIS_JOIN:-}$token_file${BOREALIS_AFTER_START:-}" ]; then
        # The outer subshell ends at once, so that the init process reaps the inner one.
        (complete_start >&2 &)
    fi
    command=$1
    shift
    exec borealis "$command" --foreground --json ${BOREALIS_ISOLATION:+--isolation "$BOREALIS_ISOLATION"} "$@"
}

# Returns if no member would admit this host now.
join() {
    set -- --listen '*' --advertise "$advertised" --zone "$zone" ${token_file:+--token-file "$token_file"}
    for member in $(echo "${BOREALIS_JOIN:?must be the address of a member}" | tr , ' '); do
        if [ "$member" != "${advertised%%,*}" ] && borealis join "$member" --dry-run "$@" >&2; then
            run join "$member" "$@"
        fi
    done
}

if is_created; then
    run up ${BOREALIS_ADVERTISE:+--advertise "$advertised"}
elif ! has_token && is_first; then
    if [ -n "${BOREALIS_JOIN:-}" ]; then
        # The default backup in the volume would be of no use to the other hosts.
        if [ -z "$backup" ]; then
            echo "error: a cluster of several hosts needs a backup store" >&2
            echo "hint:  set BOREALIS_BACKUP, or backup.url in the Helm chart, to s3://BUCKET/PREFIX or to none" >&2
            exit 1
        fi
        set -- --no-backup "$@"
    fi
    run up --listen '*' --advertise "$advertised" --zone "$zone" "$@"
elif ! has_token && [ -z "$token_file" ]; then
    echo "error: this host has no data and no join token" >&2
    echo "hint:  run \`borealis host invite --reusable\` on $BOREALIS_FIRST_HOST, and set BOREALIS_JOIN_TOKEN" >&2
    exit 1
fi
has_token || echo "waiting for the join token of $BOREALIS_FIRST_HOST in $token_file" >&2
retry has_token
echo "this host has no data, and joins the cluster of its token as soon as a member answers" >&2
while :; do
    join
    sleep 5
done

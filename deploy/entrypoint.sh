#!/bin/sh
# Starts this container's host, joins a cluster, or creates one. The arguments are options for creating a cluster.
set -eu

name=$(uname -n)
zone=${BOREALIS_ZONE:-a}
advertised=${BOREALIS_ADVERTISE:-$name}

# An interrupted --restore or --import begins again, so it needs the arguments.
is_created() {
    [ -e "$1" ] && ! tr -d ' \n' <"$1" | grep -qF '"key":"","stage":"unfinished"'
}

# With --json, the password is masked in the container's log.
if is_created "$BOREALIS_DIR/cluster.json"; then
    exec env -u BOREALIS_JOIN_TOKEN borealis up --foreground --json
elif [ -n "${BOREALIS_JOIN_TOKEN:-}" ]; then
    # This includes a first host that has lost its volume, which must not create a second cluster.
    exec borealis join "${BOREALIS_JOIN:?must be the address of a member}" \
        --foreground --json --listen '*' --advertise "$advertised" --zone "$zone"
elif [ "${BOREALIS_FIRST_HOST:-$name}" = "$name" ]; then
    exec borealis up --foreground --json --listen '*' --advertise "$advertised" --zone "$zone" "$@"
fi
echo "error: this host has no data and no join token" >&2
echo "hint:  run \`borealis host invite --reusable\` on $BOREALIS_FIRST_HOST, and set BOREALIS_JOIN_TOKEN" >&2
exit 1

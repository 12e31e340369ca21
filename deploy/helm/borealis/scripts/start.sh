#!/bin/sh
# Prepares a pod for the image's entry point.
set -eu

BOREALIS_ZONE=$(echo "${POD##*-}" | tr 012 abc)
export BOREALIS_ZONE

# The files of a Secret are links and belong to root, but a master key must be a regular file of the daemons' user.
for key in /etc/borealis/master-key/*; do
    [ ! -e "$key" ] || install --owner postgres --mode 400 "$key" /run/master-key/
done

# The subshell ends at once, so that the init process reaps the script.
("${0%/*}/update.sh" >&2 &)

exec borealis-entrypoint "$@"

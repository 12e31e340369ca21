#!/usr/bin/env bash
# Records what a release stored and which interfaces it offered, for the tests in this package.
#
# Usage, as root and after `make build`: BOREALIS_MYSQLD=PATH/TO/mysqld record-release.sh PATH/TO/borealis releases/COMMIT
#
# The release runs on the hosts of `demo-hosts`, whose paths and addresses are the same in the tests. The passwords and keys in the
# archives belong to these throwaway clusters and protect nothing.
set -euo pipefail
: "${BOREALIS_MYSQLD:?must name the server of MySQL 8.4}"
here=$(realpath "$(dirname "$0")")
demo=$here/../../target/release/demo-hosts
program=$(realpath "$1")
output=$(realpath -m "$2")
work=$(mktemp -d /tmp/borealis-release-XXXXXX)
trap 'rm -rf "$work"' EXIT
mkdir "$work/bin"
ln -s "$program" "$work/bin/borealis"

demo_runs() { "$demo" client true 2>/dev/null; }
on() { "$demo" on "$1" env PATH="$work/bin:$here/bin:$PATH" LC_ALL=C.UTF-8 "${@:2}"; }

# Prints one line for a command, and one for each of its flags and positional arguments. Continues with its subcommands.
commands() {
    local help subcommand
    help=$("$program" "$@" --help)
    echo "borealis $*" | sed 's/ $//'
    sed -nE -e 's/^  (-[a-zA-Z]), (--[a-z-]+( <[^>]+>)?).*/\1\3\n\2/p' -e 's/^      (--[a-z-]+( <[^>]+>)?).*/\1/p' \
        -e '/^Arguments:/,/^$/s/^  ([<[][A-Z_=|-]+[]>]).*/\1/p' <<<"$help" | sed 's/^/    /'
    sed -nE '/^Usage:.*COMMAND/,/^[A-Za-z ]*[Oo]ptions:/s/^  ([a-z][a-z-]*)  .*/\1/p' <<<"$help" | while read -r subcommand; do
        [ "$subcommand" = help ] || commands "$@" "$subcommand"
    done
}

# Stops the hosts with these numbers, and archives their disks in the installation's folder as machine-1, machine-2 and so on.
store() {
    local installation=$1 host number=0 stops=()
    for host in "${@:2}"; do on "$host" metric-types; done | LC_ALL=C sort -u >"$output/$installation/metrics.txt"
    for host in "${@:2}"; do
        on "$host" borealis down &
        stops+=($!)
    done
    for stop in "${stops[@]}"; do wait "$stop"; done
    for host in "${@:2}"; do
        number=$((number + 1))
        mkdir -p "$work/$installation/machine-$number"
        # `up` installs the programs again. Spare journal files hold no live data.
        on "$host" tar -C /run/disk -c --sparse --acls --warning=no-file-ignored \
            --exclude={./log,'./borealis/'{bin,lib,log,'clusters/*/log'}'/*','journal/spare-*'} . |
            tar -C "$work/$installation/machine-$number" -x --acls
    done
    (cd "$work/$installation" && tar -c --sparse --acls --sort=name machine-*) |
        zstd -q -f -15 --long=29 -o "$output/$installation/stored.tar.zst"
}

if demo_runs; then echo "stop the running demo-hosts first" >&2 && exit 1; fi
rm -rf "$output"/{one-host,three-hosts}
mkdir -p "$output"/{one-host/{clusters,snapshots},three-hosts/clusters}
commands >"$output/commands.txt"

"$demo" start --empty >/dev/null &
hosts=$!
trap 'kill "$hosts"; rm -rf "$work"' EXIT
until demo_runs; do
    kill -0 "$hosts"
    sleep 1
done

"$demo" add a
on 4 "$here/recording/one-host.sh" "$output/one-host"
store one-host 4

on 1 borealis up --engine-version 15 --listen 192.0.2.1 --zone a --allow 192.0.2.0/24 --readers 2
token=$(on 1 borealis host invite --reusable --json | jq -r .token)
on 2 borealis join 192.0.2.1:5480 --token "$token" --listen 192.0.2.2 --zone b
on 3 borealis join 192.0.2.1:5480 --token "$token" --listen 192.0.2.3 --zone c
on 1 "$here/recording/three-hosts.sh" "$output/three-hosts"
store three-hosts 1 2 3

# The hosts fail here if their logs show a crash.
trap 'rm -rf "$work"' EXIT
"$demo" stop
wait "$hosts"

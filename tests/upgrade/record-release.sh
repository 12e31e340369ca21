#!/usr/bin/env bash
# Records what a release stored and which interfaces it offered, for the tests in this package.
#
# Usage, as root: record-release.sh PATH/TO/borealis releases/COMMIT
#
# The passwords and keys in the archive belong to this throwaway cluster and protect nothing.
set -euo pipefail
program=$(realpath "$1")
output=$(realpath -m "$2")
work=$(mktemp -d /tmp/borealis-release-XXXXXX)
chmod 755 "$work"
trap '"$program" down --dir "$work/cluster" >/dev/null 2>&1; rm -rf "$work"' EXIT
mkdir -p "$output/json"
install -d -o postgres -g postgres "$work/repository"

borealis() { "$program" --dir "$work/cluster" "$@"; }
sql() { borealis --cluster "$1" psql -- -qXAt -v ON_ERROR_STOP=1 -c "$2"; }

# Prints one line for a command, and one for each of its flags and positional arguments. Continues with its subcommands.
commands() {
    local help subcommand
    help=$("$program" "$@" --help)
    echo "borealis $*" | sed 's/ $//'
    sed -nE -e 's/^  (-[a-zA-Z]), (--[a-z-]+( <[^>]+>)?).*/\1\n\2/p' -e 's/^      (--[a-z-]+( <[^>]+>)?).*/\1/p' \
        -e '/^Arguments:/,/^$/s/^  ([<[][A-Z]+[]>]).*/\1/p' <<<"$help" | sed 's/^/    /'
    for subcommand in $(sed -nE '/^Commands:/,/^$/s/^  ([a-z-]+).*/\1/p' <<<"$help"); do
        [ "$subcommand" = help ] || commands "$@" "$subcommand"
    done
}
commands >"$output/commands.txt"

# A writer, a reader and a custom endpoint. The long retention period keeps the abandoned timeline.
borealis up --port 14000 --ports 14001-14099 --readers 1 --retention 72h
borealis endpoint add reports reader-1
sql main "CREATE TABLE items (id int PRIMARY KEY, label text NOT NULL);
          INSERT INTO items SELECT n, 'item ' || n FROM generate_series(1, 1000) n"

# A backtrack undoes a DELETE.
lsn=$(sql main 'SELECT pg_current_wal_flush_lsn()')
sql main 'DELETE FROM items WHERE id > 10'
borealis backtrack --to "$lsn"

# The snapshot has 1,000 rows, the clone 1,100 and the main cluster 1,200.
borealis backup to "file://$work/repository"
borealis backup now
borealis snapshot create kept
borealis clone staging
sql staging "INSERT INTO items SELECT n, 'staging ' || n FROM generate_series(1001, 1100) n"
sql main "INSERT INTO items SELECT n, 'main ' || n FROM generate_series(1001, 1200) n"
borealis backup now

# A session with a temporary table is pinned, so that `clients` has an entry to show.
borealis psql -- -qX -c 'CREATE TEMPORARY TABLE pinned ()' -c 'SELECT pg_sleep(10)' >/dev/null &
sleep 5
for command in status 'storage list' 'cluster list' backup 'snapshot list' clients; do
    # shellcheck disable=SC2086
    borealis $command --json | sed -E 's#(://[a-z]+:)[0-9a-f]+@#\1PASSWORD@#' >"$output/json/${command/ /-}.json"
done
for address in $(sed -nE 's/.*"metrics": "([^"]+)".*/\1/p' "$output/json/status.json"); do
    curl -sf "http://$address/metrics"
done | sed -n 's/^# TYPE //p' | LC_ALL=C sort -u >"$output/metrics.txt"
wait
borealis down

# `up` installs the programs again and rebuilds the instances' directories. Spare journal files hold no live data.
rm -rf "$work"/cluster/{bin,lib,log,instances}/* "$work"/cluster/clusters/*/{log,instances}/* \
    "$work"/cluster/storage/*/journal/spare-*
tar -C "$work" --sort=name -c cluster repository | zstd -q -f --ultra -22 --long=26 -o "$output/stored.tar.zst"

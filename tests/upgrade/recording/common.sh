# shellcheck shell=bash disable=SC2016,SC2034
# What the scripts of both installations share. They run on a host, and write into the folder that their argument names.
#
# A transcript has commands, each after `$ `, and what the release printed for them. The tests expect the same output on any later day,
# so a command must not print a time, a size or the release of a server.
set -euo pipefail
recording=$(dirname "$0")
cd "$1"

# Appends the commands of standard input and their output to a transcript.
transcribe() {
    local command
    while read -r command; do
        echo "\$ $command"
        bash -eo pipefail -c "$command" </dev/null
    done >>"$1"
}

# Repeats a command until it succeeds.
await() {
    local deadline=$((SECONDS + 600))
    until "$@" >/dev/null; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "timed out: $*" >&2 && return 1; }
        sleep 3
    done
}

# Tests a condition of jq on the output of a command.
holds() { borealis "${@:2}" --json | jq -e "$1"; }

# These run the statements of standard input on a cluster.
postgresql() { borealis sql --cluster "$1" -- -qXAt -v ON_ERROR_STOP=1; }
innodb() { borealis sql --cluster "$1" -- -N --default-character-set=utf8mb4; }

# These write a transcript that covers every row of a cluster. The tests also put the name of a restored one into CLUSTER.
transcribe_postgresql() {
    sed 's/.*/borealis sql --cluster "$CLUSTER" -- -qXAt -c "&"/' <<'END' | CLUSTER=$1 transcribe "$2"
SELECT count(*), md5(string_agg(items::text, ',' ORDER BY id)) FROM items
SET enable_seqscan = off; SELECT count(*) FROM items WHERE facts @> jsonb_build_object('group', 3)
SELECT count(bt_index_check(indexrelid, true)) FROM pg_index WHERE indexrelid IN ('items_pkey'::regclass, 'items_label'::regclass)
SELECT max(id) <= (SELECT last_value FROM items_id_seq), has_table_privilege('reporter', 'items', 'SELECT') FROM items
SELECT current_setting('TimeZone'), datcollate, pg_encoding_to_char(encoding) FROM pg_database WHERE datname = current_database()
END
}
transcribe_innodb() {
    sed 's/.*/borealis sql --cluster "$CLUSTER" -- -N app -e "&"/' <<'END' | CLUSTER=$1 transcribe "$2"
SELECT count(*), sum(crc32(concat_ws(',', id, label, body, added))) FROM items
SELECT count(*) FROM items FORCE INDEX (items_label) WHERE label LIKE 'item 1%'; CHECK TABLE items
SELECT count(*), sum(id) FROM outside_innodb; SELECT user FROM mysql.user WHERE user = 'reporter'
SELECT version() LIKE '%MariaDB%', @@global.time_zone, @@collation_server
END
}

# Writes the fields and types that the commands of standard input print with `--json`. Instances are renamed by failovers.
describe_outputs() {
    local command
    while read -ra command; do
        borealis "${command[@]}" --json </dev/null | jq --arg command "${command[*]}" '{($command): walk(
            if type == "string" then "" elif type == "number" then 0 elif type == "boolean" then false elif type == "array" then unique
            elif type == "object" and (.instances | type) == "object" then .instances = {} else . end)}'
    done | jq -s add >outputs.json
}

#!/bin/bash
# Lets the program in the variable PREVIOUS create an encrypted cluster on three hosts with a second region, and upgrades them to the release
# with an outage, as docs/manage/upgrades.md describes.
# shellcheck source=tools/packaging/trials/common.sh
. tools/packaging/trials/common.sh

# A short path that the daemons' user may enter.
mount --bind "$folder" /srv
mkdir /srv/{previous,release}
cp "${PREVIOUS:?must name the program of the previous release}" /srv/previous/borealis
tar -xf "$release"/*-linux-gnu.tar.gz -C /srv/release --strip-components 2 --wildcards '*/bin/borealis'
install -d -o postgres /srv/shared

ip link add lan type bridge
ip address add 10.1.0.100/24 dev lan
ip link set lan up
for host in 1 2 3 4; do
    ip netns add host-$host
    ip link add host-$host type veth peer name eth0 netns host-$host
    ip link set host-$host master lan up
    ip netns exec host-$host sh -ec "ip link set lo up; ip address add 10.1.0.$host/24 dev eth0; ip link set eth0 up"
    installed[host]=previous
done

# Hosts 1 to 3 are the primary region, and host 4 is the secondary.
on() { nsenter "--net=/run/netns/host-$1" "/srv/${installed[$1]}/borealis" --dir "/srv/host-$1" "${@:2}"; }
sql() { timeout 60 psql -qAt "postgres://postgres:$password@10.1.0.1:5433,10.1.0.2:5433,10.1.0.3:5433/postgres?connect_timeout=2" -c "$1"; }
is_redundant() { on 1 status --check | grep '^healthy: 3 hosts in 3 zones; survives the loss of any one host$'; }
checksum() {
    on "$@" sql -- -Atc "SELECT count(bt_index_check(oid, true)) FROM pg_class WHERE relname = 'items_body_idx'" \
        -c "SELECT md5(string_agg(items::text, '' ORDER BY id)) FROM items"
}
has_checksum() { [ "$(checksum "$@")" = "$expected" ]; }
change_rows() {
    sql "UPDATE items SET body = md5(body) WHERE id % 7 = 0"
    expected=$(checksum 1)
    await secondary_has_rows
}
secondary_has_rows() {
    local query="SELECT md5(string_agg(items::text, '' ORDER BY id)) FROM items"
    [ "$(psql -At "postgres://postgres:$password@10.1.0.4:5434/postgres" -c "$query")" = "$(sql "$query")" ]
}

step "$(on 1 --version) creates the cluster"
for key in us eu; do openssl rand -hex 32 | install -o postgres -m 400 /dev/stdin /srv/shared/$key.key; done
on 1 up --listen 10.1.0.1 --allow 10.1.0.0/24 --readers 2 --key file:/srv/shared/us.key >/dev/null
token=$(on 1 host invite --reusable --json | jq -r .token)
on 2 join 10.1.0.1 --token "$token" --listen 10.1.0.2 --zone b >/dev/null
on 3 join 10.1.0.1 --token "$token" --listen 10.1.0.3 --zone c >/dev/null
await is_redundant
password=$(on 1 connection-string --json | jq -r .password)
sql "CREATE EXTENSION amcheck; CREATE TABLE items AS SELECT id, md5(id::text) AS body FROM generate_series(1, 200000) id; CREATE INDEX ON items (body)"
on 1 backup to file:///srv/shared/backup
on 1 snapshot create before
on 1 clone staging >/dev/null
original=$(checksum 1)
token=$(on 1 global invite eu --region us --json | jq -r .token)
on 4 global join 10.1.0.1 --token "$token" --listen 10.1.0.4 --allow 10.1.0.0/24 --key file:/srv/shared/eu.key >/dev/null
start_ledger
change_rows
check_ledger

step "the secondary region is upgraded first"
installed[4]=release
on 4 down
on 4 up >/dev/null
change_rows

step "the primary region is upgraded"
for host in 1 2 3; do
    installed[host]=release
    on $host down
done
for host in 1 2 3; do on $host up >/dev/null; done
await is_redundant
check_ledger
has_checksum 1
change_rows
[ "$(checksum 2 --cluster staging)" = "$original" ]

step "the backup is restored, and the writer moves to another host and then to the other region"
on 1 backup now
on 1 restore earlier --snapshot before >/dev/null
[ "$(checksum 1 --cluster earlier)" = "$original" ]
on 1 restore latest >/dev/null
has_checksum 1 --cluster latest
on 1 failover
check_ledger
on 1 global switchover eu
has_checksum 4
on 4 global switchover us
check_ledger
on 1 global
step "the trial has passed"

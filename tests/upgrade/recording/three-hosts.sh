#!/usr/bin/env bash
# Fills an installation of three hosts, whose metadata store is etcd. It runs on the first host.
#
#   main   PostgreSQL with two readers, after a failover
#   forum  MariaDB with a reader and therefore a binlog
# shellcheck source=tests/upgrade/recording/common.sh
. "$(dirname "$0")/common.sh"

is_redundant() { holds '.health.state == "healthy" and (.fault_tolerance | any(.service[]; . == "host") and (.moving | not))' status --cluster "$1"; }

await is_redundant main
borealis key add recorded
borealis tag team=main
borealis parameter set lock_timeout=7s
postgresql main <"$recording/postgresql.sql"
borealis failover
postgresql main <<<"INSERT INTO items (label) VALUES ('after the failover')"
borealis cluster create forum --engine mariadb --readers 1
innodb forum <"$recording/innodb.sql"
aws secretsmanager create-secret --name forum/reports --secret-string 'in etcd'
await is_redundant main
await is_redundant forum

transcribe_postgresql main clusters/main.txt
transcribe_innodb forum clusters/forum.txt
transcribe resources.txt <<'END'
borealis host list --json | jq -c '.[] | [.name, .zone, .address, .roles, .reachable]'
borealis status --json | jq -c '[.health.state, .fault_tolerance.service, .metadata_hosts, ([.instances[].role] | sort)]'
borealis status --json --cluster forum | jq -c '[.health.state, ([.instances[].role] | sort)]'
borealis cluster list --json | jq -c '.[] | [.id, .name, .engine, .state, .port, .tags]'
borealis audit verify --json | jq -c '.[] | [.host, .state]'
borealis sql -- -qXAt -c 'SHOW lock_timeout'
aws secretsmanager get-secret-value --secret-id forum/reports --query SecretString
END
describe_outputs <<'END'
status
host list
metadata
END

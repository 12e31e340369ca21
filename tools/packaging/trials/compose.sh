#!/bin/bash
# Runs deploy/compose.yaml with Docker Compose on Podman's API, through the loss of a volume and a restart of everything.
# shellcheck source=tools/packaging/trials/common.sh
. tools/packaging/trials/common.sh

export CONTAINERS_CONF=$folder/containers.conf CONTAINERS_STORAGE_CONF=$folder/storage.conf DOCKER_HOST=unix:///run/podman.sock
printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "/run/storage"\n' "$folder/storage" >"$CONTAINERS_STORAGE_CONF"
cat >"$CONTAINERS_CONF" <<CONF
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
[network]
network_backend = "netavark"
network_config_dir = "$folder/networks"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
CONF
podman load --quiet --input "$release"/*.oci.tar
podman system service --time 0 $DOCKER_HOST 2>"$folder/podman.log" &
await test -S /run/podman.sock

# Podman leaves the schedule of health checks to systemd, which does not run here.
while sleep 5; do
    for container in $(podman ps --quiet); do podman healthcheck run "$container" || true; done
done &>"$folder/health.log" &

compose() { BOREALIS_BACKUP=none docker-compose --file deploy/compose.yaml --progress plain "$@"; }
trap 'compose logs >"$folder/containers.log"' EXIT
sql() { timeout 60 psql -qAt "postgres://postgres:$password@127.0.0.1:15433,127.0.0.1:25433,127.0.0.1:35433/postgres?connect_timeout=2" -c "$1"; }
is_redundant() { compose exec -T zone-b borealis status --check | grep '^healthy: 3 hosts in 3 zones; survives the loss of any one host'; }

step "docker compose up"
compose up --detach --wait
is_redundant
password=$(compose exec -T zone-b borealis connection-string --json | jq -r .password)
start_ledger
check_ledger

step "the first host loses its volume"
compose kill zone-a
compose rm --force zone-a
podman volume rm borealis_zone-a
compose up --detach --wait --no-recreate
await is_redundant
check_ledger

step "all containers are replaced"
compose down
compose up --detach --wait
await is_redundant
check_ledger
compose exec -T zone-a borealis host list
step "the trial has passed"

# shellcheck shell=bash
# What the trials with several hosts share. Each one runs in namespaces of its own, which no packet leaves and no process outlives.
set -euo pipefail
release=$(realpath "${1:?usage: $0 RELEASE FOLDER}") folder=$(realpath -m "$2")

if [ $$ != 1 ]; then
    rm -rf "$folder"
    mkdir -p "$folder"
    exec unshare --net --mount --pid --uts --ipc --fork --kill-child --mount-proc "$0" "$release" "$folder"
fi
mount --make-rshared /
mount -t sysfs sysfs /mnt
mount --rbind /sys/fs/cgroup /mnt/fs/cgroup
mount --rbind /mnt /sys
mount -t tmpfs tmpfs /run
ip link set lo up
sysctl -qw net.ipv4.ip_forward=1

step() { printf '\n==> %s (%s s)\n' "$*" $SECONDS; }

# Repeats a command until it succeeds, for up to ten minutes.
await() {
    local end=$((SECONDS + 600))
    until "$@" >"$folder/awaited" 2>&1; do
        [ $SECONDS -lt $end ] || { echo "error: \`$*\` has not succeeded: $(cat "$folder/awaited")" && exit 1; }
        sleep 1
    done
}

# Commits numbered rows with the function `sql` of the trial, each in a new connection, and notes those that were acknowledged.
start_ledger() {
    sql 'CREATE TABLE ledger (n int PRIMARY KEY)'
    for ((n = 1; n < 100000; n++)); do
        if sql "INSERT INTO ledger VALUES ($n)" 2>>"$folder/ledger.errors"; then echo "$n $EPOCHREALTIME"; fi
        sleep 0.2
    done >"$folder/ledger" &
    reported=0
}

has_more_commits() { [ "$(wc -l <"$folder/ledger")" -gt "$1" ]; }

# Fails if an acknowledged row is missing, and prints what the client has seen since the last check.
check_ledger() {
    await has_more_commits $(($(wc -l <"$folder/ledger") + 5))
    cp "$folder/ledger" "$folder/ledger.checked"
    sql 'SELECT n FROM ledger' | sort >"$folder/ledger.stored"
    missing=$(cut -d' ' -f1 "$folder/ledger.checked" | sort | comm -23 - "$folder/ledger.stored")
    [ -z "$missing" ] || { echo "error: these commits are lost: $missing" && exit 1; }
    awk -v from="$reported" 'NR > from && NR > 1 { count++; failed += $1 - n - 1; if ($2 - at > pause) pause = $2 - at } { n = $1; at = $2 }
        END { printf "%d commits, none lost; %d attempts failed; longest pause %.1f s\n", count, failed, pause }' "$folder/ledger.checked"
    reported=$(wc -l <"$folder/ledger.checked")
}

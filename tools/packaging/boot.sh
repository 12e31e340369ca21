#!/bin/bash
# The package's service under systemd as process 1: in a virtual machine with Debian's kernel, without a network. `make fresh`
# runs it as root, with the package that it has built in FOLDER/readme/mnt/packages.
set -euo pipefail
folder=${1:?usage: tools/packaging/boot.sh FOLDER}
. "$(dirname "$0")/trees.sh"

trap 'rm -rf "${folder:?}"/boot{,.image,.log}' EXIT
fresh boot
cp "$folder"/readme/mnt/packages/*.deb "$folder/boot/mnt/packages/"
inside boot root <<'EOF'
    apt-get update -qq
    apt-get install -y -qq --no-install-recommends linux-image-cloud-amd64 systemd-sysv postgresql-15 >/dev/null
    apt-get clean
    # The machine is alone: here, a package may start what it wants to.
    rm /usr/sbin/policy-rc.d
EOF

# Runs once everything that is enabled is up, at each of the two boots.
cat >"$folder/boot/etc/systemd/system/trial.service" <<'EOF'
[Unit]
After=multi-user.target

[Service]
Type=oneshot
User=root
ExecStart=/root/trial
StandardOutput=journal+console
StandardError=journal+console
EOF
cat >"$folder/boot/root/trial" <<'EOF'
#!/bin/bash -eux
trap 'journalctl --no-pager --unit=borealis; systemctl poweroff' ERR
kept() { [ "$(borealis psql -- -Atc 'SELECT n FROM t')" = 42 ]; }
# What processes run from the cluster's directory, in it, or have open there.
used() { find /proc -maxdepth 3 -lname '/var/lib/borealis*' 2>/dev/null | wc -l; }

if [ ! -e /root/enabled ]; then
    apt-get install -y -qq /mnt/packages/*.deb
    [ "$(systemctl is-active borealis)" = inactive ]
    [ "$(systemctl is-enabled borealis)" = disabled ]
    [ ! -e /var/lib/borealis ]

    systemctl start borealis
    borealis psql -- -c 'CREATE TABLE t AS SELECT 42 AS n'
    borealis status | grep '^isolation: on'
    systemctl status --no-pager --lines=0 borealis
    systemctl restart borealis
    kept

    kill -9 "$(systemctl show -P MainPID borealis)"
    until [ "$(systemctl show -P NRestarts borealis)" != 0 ] && systemctl is-active borealis; do
        [ "$(systemctl is-active borealis)" != failed ]
        sleep 5
    done
    kept

    systemctl enable borealis
    touch /root/enabled
    systemctl reboot
    exit
fi

systemctl is-active borealis
kept
[ "$(used)" != 0 ]
systemctl stop borealis
[ "$(used)" = 0 ]
[ -e /var/lib/borealis/cluster.json ]

systemctl start borealis
kept
apt-get remove -y -qq borealis
[ "$(used)" = 0 ]
[ -e /var/lib/borealis/cluster.json ]
[ -L /etc/systemd/system/multi-user.target.wants/borealis.service ]
apt-get purge -y -qq borealis
[ ! -L /etc/systemd/system/multi-user.target.wants/borealis.service ]
[ -e /var/lib/borealis/cluster.json ]
echo 'the service does what it should'
systemctl poweroff
EOF
chmod +x "$folder/boot/root/trial"

truncate -s 4G "$folder/boot.image"
mkfs.ext4 -q -d "$folder/boot" "$folder/boot.image"
# Emulated, so that it runs wherever this script does. The limit is for a machine that hangs.
timeout --foreground 30m qemu-system-x86_64 -accel tcg -cpu max -m 2G -nic none -display none -monitor none \
    -serial "file:$folder/boot.log" -drive "file=$folder/boot.image,format=raw,if=virtio,cache=unsafe" \
    -kernel "$folder"/boot/boot/vmlinuz-* -initrd "$folder"/boot/boot/initrd.img-* \
    -append 'root=/dev/vda rw console=ttyS0 systemd.wants=trial.service' || true
if ! grep -q 'trial\[.*: the service does what it should' "$folder/boot.log"; then
    cat "$folder/boot.log"
    exit 1
fi
grep -a 'trial\[' "$folder/boot.log"

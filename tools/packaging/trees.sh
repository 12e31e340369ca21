# Fresh Debian trees below $folder, for the scripts beside this file.
sources=$(git rev-parse --show-toplevel)
toolchain=$(rustc --print sysroot)

step() { printf '\n==> %s\n' "$*"; }

# A fresh Debian in $folder/$1, as of today. $2 is the release, bookworm by default.
fresh() {
    local suite=${2:-bookworm}
    if [ ! -e "$folder/base/$suite" ]; then
        mkdir -p "$folder/base"
        debootstrap --variant=minbase --include=ca-certificates "$suite" "$folder/base.part" >"$folder/debootstrap.log"
        cat >"$folder/base.part/etc/apt/sources.list" <<-SOURCES
			deb http://deb.debian.org/debian $suite main
			deb http://deb.debian.org/debian $suite-updates main
			deb http://deb.debian.org/debian-security $suite-security main
		SOURCES
        # No package starts a server by itself: the network is shared with this machine.
        printf '#!/bin/sh\nexit 101\n' >"$folder/base.part/usr/sbin/policy-rc.d"
        chmod +x "$folder/base.part/usr/sbin/policy-rc.d"
        mkdir -p "$folder/base.part/mnt/sources" "$folder/base.part/mnt/rust" "$folder/base.part/mnt/packages"
        mv "$folder/base.part" "$folder/base/$suite"
    fi
    rm -rf "${folder:?}/$1"
    cp -a "$folder/base/$suite" "$folder/$1"
}

# Runs the script on standard input in the tree $1, as a login of the user $2. Its processes end with it.
inside() {
    # The tree resolves the names and trusts the certificates that this machine does, such as those of a company's mirror.
    cp /etc/resolv.conf /etc/hosts "$folder/$1/etc/"
    cp /etc/ssl/certs/ca-certificates.crt "$folder/$1/etc/ssl/certs/"
    cp -r /usr/local/share/ca-certificates "$folder/$1/usr/local/share/"
    printf 'export %s=/etc/ssl/certs/ca-certificates.crt\n' PIP_CERT NODE_EXTRA_CA_CERTS >"$folder/$1/etc/profile.d/certificates.sh"
    cat >"$folder/$1/tmp/script"
    chmod 644 "$folder/$1/tmp/script"
    # After a plain chroot, the kernel would refuse the user namespaces that isolate the database servers.
    # The shell stays as process 1, and reaps orphans.
    unshare --mount --pid --fork --kill-child sh -euc '
        mount --bind "$1" "$1"
        mount --rbind /sys "$1/sys"
        mount -t proc proc "$1/proc"
        mount --rbind /dev "$1/dev"
        mount --bind -o ro "$3" "$1/mnt/sources"
        mount --bind -o ro "$4" "$1/mnt/rust"
        cd "$1"
        pivot_root . .
        umount --lazy .
        env -i TERM=dumb DEBIAN_FRONTEND=noninteractive su -l -w DEBIAN_FRONTEND "$2" -c "exec bash -eu /tmp/script"
        exit
    ' sh "$folder/$1" "$2" "$sources" "$toolchain"
}

#!/bin/bash
# Runs the commands of the manual's quickstart with the package and with the archive, as root and as an ordinary user, in fresh trees of
# Debian 12 and 13. It prints the time from each installation to the first query.
set -euo pipefail
release=${1:?usage: quickstart.sh RELEASE FOLDER} folder=$2
# shellcheck source=/dev/null
. tools/packaging/trees.sh

# The page's commands, without the output that it shows. Its last lines remove the cluster, so the result is checked before them.
# shellcheck disable=SC2016
quickstart=$(sed -n '/^```sh$/,/^```$/{/^```/!p}; s/^\$ //p' docs/start/quickstart.md |
    sed 's/^borealis down$/[ "$(borealis sql -Atc "SELECT count(*) FROM orders")" = 1000 ]\n&/')
first_query() {
    echo "borealis up --dir /tmp/first >/dev/null; borealis sql --dir /tmp/first -Atc 'SELECT version()'"
    echo "echo \"$1 to the first query: \$SECONDS s\"; borealis down --dir /tmp/first; rm -r /tmp/first"
}
install_server='apt-get update -qq; apt-get install -y -qq --no-install-recommends postgresql >/dev/null'

for suite in bookworm trixie; do
    for file in package archive; do
        step "the $file on $suite"
        fresh tree $suite
        cp "$release"/*.deb "$release"/*-linux-gnu.tar.gz "$folder/tree/mnt/packages/"
        inside tree root <<<'useradd --create-home --shell /bin/bash newcomer'
        if [ $file = package ]; then
            as_root='apt-get update -qq; apt-get install -y -qq /mnt/packages/*.deb >/dev/null' as_user=''
        else
            unpack='tar -xf /mnt/packages/*.tar.gz --strip-components=1 -C'
            as_root="$install_server; $unpack /usr/local"
            as_user="mkdir ~/.local; $unpack ~/.local; PATH=~/.local/bin:\$PATH"
        fi
        printf '%s\n' "$as_root" "$(first_query "the $file on $suite, with PostgreSQL,")" "$quickstart" | inside tree root
        printf '%s\n' "$as_user" "$quickstart" | inside tree newcomer
    done
done
rm -r "${folder:?}"
step "the quickstart has worked in all trees"

#!/bin/bash
# Builds deploy/Containerfile with the files of the package in FOLDER/tree, and writes the image to an archive. `make image` runs it as root.
# The base is a fresh Debian 12 tree, so no image is pulled. Nothing is cached, so that each build has the latest security updates.
set -euo pipefail
folder=${1:?usage: tools/packaging/image.sh FOLDER VERSION ARCHIVE} version=$2 archive=$3
# shellcheck source=/dev/null
. "$(dirname "$0")/trees.sh"

base=localhost/borealis-base
rm -rf "${folder:?}/base"
fresh image
rm -r "$folder"/image/{mnt/*,var/cache/apt/archives/*.deb,var/lib/apt/lists/*,etc/{hostname,resolv.conf}}
container=$(buildah from scratch)
buildah add --quiet "$container" "$folder/image" /
buildah commit --quiet --rm "$container" $base
rm -r "${folder:?}"/{image,base}

context=$folder/context
rm -rf "$context"
mkdir "$context"
cp -a "$folder/tree" "$context/package"
rm -r "$context"/package/{DEBIAN,usr/lib}
cp "$(command -v micromamba)" deploy/{entrypoint,ready}.sh "$context"
cp /etc/ssl/certs/ca-certificates.crt "$context/authorities.crt"
image=localhost/borealis:$version
buildah build --isolation chroot --pull-never --build-arg BASE=$base --file deploy/Containerfile --tag "$image" \
    --label org.opencontainers.image.title=Borealis --label "org.opencontainers.image.version=$version" \
    --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" "$context"
rm -rf "$context" "$archive"
buildah push --quiet "$image" "oci-archive:$archive:$image"

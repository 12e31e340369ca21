# Publishes the files of `make release` for a tag such as v0.2.0: a draft release, the image and the manual's site.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  build:
    runs-on: ubuntu-24.04
    # The package needs no newer glibc than Debian 12's. The image and the trials create namespaces and mounts.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /var/lib/containers
    timeout-minutes: 300
    permissions:
      contents: read
    env:
      BOREALIS_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD" && rustup component add clippy rustfmt
      - name: Compare the tag with the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make test
      - run: make release
      - run: make trial ARGUMENTS=quickstart
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: target/borealis-*/*
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/manual/book

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      pages: write
      id-token: write
    environment: github-pages
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - name: Publish the image and the files
        run: |
          version=${GITHUB_REF_NAME#v}
          cd "borealis-$version"
          sha256sum --check SHA256SUMS
          skopeo login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          skopeo copy "oci-archive:borealis-$version.oci.tar" "docker://ghcr.io/${GH_REPO,,}:$version"
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Borealis $version" \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade." ./*
      - uses: actions/deploy-pages@v4

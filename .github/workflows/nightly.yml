# Runs one pass of the long tests with a fresh seed.
name: Long tests

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test-long:
    runs-on: ubuntu-24.04
    # The tests of several hosts create namespaces and loop devices.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    timeout-minutes: 355
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$PWD" && rustup component add clippy rustfmt
      - run: make test-long SCALE=small RESTART=1 MINUTES=320
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: results
          path: |
            tests/long-results.tsv
            target/test-logs

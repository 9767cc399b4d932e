name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

# Every job runs in Debian 12, because tests/clients/fetch takes its programs from that release.
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      # The tests kill servers, whose children an init process must reap. Chromium needs the shared memory.
      # The tests of full disks make namespaces, which an unprivileged container may not.
      options: --init --shm-size 1g --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends libssl-dev pkg-config python3-pip python3-venv
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          mkdir target
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # Keeps the compiled dependencies in target, where .ci/run uses them.
      - uses: Swatinem/rust-cache@v2
        with:
          cache-on-failure: true
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/deny advisories

  extended-build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: .ci/extended-build

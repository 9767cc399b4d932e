# The extended suite of docs/testing.md. A release needs it too.
name: Extended suite

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  extended:
    strategy:
      fail-fast: false
      matrix:
        job: [models, fuzz, chaos, load, clients, release, tools]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100-bookworm
      # Some tests make user and network namespaces, which an unprivileged container may not.
      options: --init --shm-size 1g --privileged
    steps:
      - uses: actions/checkout@v6
        with:
          # Earlier releases are built from the history.
          fetch-depth: 0
          persist-credentials: false
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends default-jdk-headless dpkg-dev iproute2 libssl-dev pkg-config \
            python3-pip python3-venv systemd
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.job }}
          cache-directories: ~/.cache/tidemark-releases
          cache-on-failure: true
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/extended ${{ matrix.job }}

# A tag such as v0.4.0 makes a draft release with the packages for x86-64 and ARM. A maintainer then publishes it.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Compare the tag with Cargo.toml and the changelog
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"$/\1/p' Cargo.toml)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::the tag is $GITHUB_REF_NAME, but Cargo.toml has the version $version"
            exit 1
          fi
          if ! grep -qxF "## $version" CHANGELOG.md; then
            echo "::error::CHANGELOG.md lacks the heading '## $version', or still calls that version unreleased"
            exit 1
          fi

  ci:
    needs: version
    uses: ./.github/workflows/ci.yml

  extended:
    needs: version
    uses: ./.github/workflows/extended.yml

  packages:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    # The binary needs a glibc as new as the one in this image, which docs/install.md states.
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Install the prerequisites
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends dpkg-dev libssl-dev pkg-config python3-venv systemd
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo build --release --locked --bin tidemark
      - run: packaging/build target/release/tidemark
      - run: packaging/check tarball deb wheel
        env:
          TIDEMARK_BINARY: target/release/tidemark
          TIDEMARK_PACKAGES: target/packages
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: target/packages
          if-no-files-found: error

  # The only job that may write. It runs no code from the repository or its dependencies.
  draft:
    needs: [ci, extended, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
      - name: Merge and verify the checksums
        run: |
          mkdir release
          mv packages-*/tidemark* release
          cat packages-*/SHA256SUMS >release/SHA256SUMS
          cd release
          sha256sum --check --strict SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" release/* --draft --verify-tag --title "Tidemark ${GITHUB_REF_NAME#v}" \
            --notes "See the [changelog]($source/CHANGELOG.md) and [how to install]($source/docs/install.md)."

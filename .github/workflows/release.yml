# This workflow passes actionlint, but has not yet run on GitHub.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The package needs at least this release of Debian. The check creates namespaces.
    container:
      image: rust:1-bookworm
      options: --privileged --init
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          BRUIT_TEST_INSTALL=1 bash .ci/install debhelper iproute2 python3-venv qemu-user
          rustup target add aarch64-unknown-linux-gnu
          python3 -m venv /opt/zigbuild
          /opt/zigbuild/bin/pip install cargo-zigbuild==0.24.1 ziglang==0.17.1
          echo /opt/zigbuild/bin >>"$GITHUB_PATH"
          micromamba create -y -p ./target/sysroots -c conda-forge \
            sysroot_linux-64=2.28 sysroot_linux-aarch64=2.28
      - run: bash .ci/release archives
      - name: Package the x86-64 binary
        run: |
          contrib/debian/build --out target/archives \
            --binary target/x86_64-unknown-linux-gnu/dist/bruit
          cd target/archives
          sha256sum -- *.deb >>SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: target/archives

  # Only this job may write, and it runs no code of the repository or its dependencies.
  attach:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    env:
      GH_TOKEN: ${{ github.token }}
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - name: Attach the files, to a new draft if the tag has no release
        run: |
          gh release view "$GITHUB_REF_NAME" ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes ''
          gh release upload "$GITHUB_REF_NAME" --clobber ./*

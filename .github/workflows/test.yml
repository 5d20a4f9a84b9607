# The README's tests on other systems. `.ci/run` has the complete checks, which need Debian and root.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: ${{ matrix.os }}
    runs-on: ${{ matrix.os }}
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - {os: ubuntu-24.04, packages: --workspace}
          - {os: ubuntu-24.04-arm, packages: --workspace}
          - {os: macos-15, packages: --workspace}
          - os: windows-2025
            packages: >-
              -p varve-vfs -p varve-wal -p varve-snap -p varve-backend
              -p varve-backend-btree -p varve-backend-lsm -p varve-mvcc
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Without arguments, this installs the version in rust-toolchain.toml.
      - run: rustup toolchain install
      - run: cargo test --locked --no-fail-fast ${{ matrix.packages }}

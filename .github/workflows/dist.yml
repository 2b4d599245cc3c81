# Builds and tests the release artifacts, and attaches them to the run. It publishes nothing.
name: Release artifacts

on:
  push:
    tags: ["v*"]
  # Weekly, so that a broken platform shows before a release.
  schedule:
    - cron: "0 4 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  dist:
    strategy:
      fail-fast: false
      matrix:
        # An older Ubuntu, because the artifacts can require the builder's version of glibc.
        runner: [ubuntu-22.04, ubuntu-22.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: pipx install 'maturin>=1.16,<2'
      - if: runner.os == 'Linux'
        run: cargo install --locked cargo-deb
      - run: cargo xtask dist
      - run: packaging/smoke-test target/artifacts
      - uses: actions/upload-artifact@v6
        with:
          name: aspen-${{ runner.os }}-${{ runner.arch }}
          path: target/artifacts
          if-no-files-found: error

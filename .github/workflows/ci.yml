name: CI

on:
  pull_request:
  push:
    branches: [main]
  # These two run every slow test.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  # release.yml tests the tag, and takes the manual from here.
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # The tests that need root run through the runner's sudo.
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    env:
      CARGO_TARGET_DIR: ${{ github.workspace }}/target
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Free disk space for the build and the test models
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/share/swift /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
      - name: Allow user namespaces, for the tests of full isolation and of several hosts
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Install a browser, because Ubuntu's own is a snap that cannot read the tests' directories
        if: runner.arch == 'ARM64'
        run: |
          npx --yes playwright@1.64.1 install --with-deps --no-shell chromium
          sudo ln -sf ~/.cache/ms-playwright/chromium-*/*/chrome /usr/local/bin/chromium
      - uses: mamba-org/setup-micromamba@v3
      - name: Install Rust
        run: |
          rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt
          rustup default 1.100
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest,cargo-deny
      - name: Cache the compiled dependencies and the libraries that they link
        uses: Swatinem/rust-cache@v2
        with:
          key: ${{ hashFiles('Cargo.toml', '.ci/run', 'xtask/src/setup/**') }}
          # The test models and Python environments would exceed a repository's 10 GB.
          cache-directories: |
            ~/.cache/fieldmark/libclang
            ~/.cache/fieldmark/onnxruntime-*
            ~/.cache/fieldmark/rocksdb-*
            ~/.cache/fieldmark/torch-*
          cache-bin: false
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - run: .ci/run
        if: github.event_name == 'pull_request' || github.event_name == 'push'
      - run: .ci/run --all
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
      - name: Keep the duration of every test
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: durations-${{ runner.arch }}-${{ github.run_attempt }}
          path: |
            target/nextest/*/junit.xml
            target/cargo-timings
      - uses: actions/upload-pages-artifact@v5
        if: github.ref_type == 'tag' && runner.arch == 'X64'
        with:
          path: target/manual
          # A release may wait for its approval.
          retention-days: 30

  # The README's two commands, as a newcomer runs them: without a cache, libtorch or nextest.
  readme:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install Rust
        run: |
          rustup toolchain install 1.100 --profile minimal
          rustup default 1.100
      - run: cargo xtask demo --exit
      - run: CI=false cargo xtask test

  other-systems:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the README's first command names the way that works
        shell: bash
        run: |
          rustup toolchain install 1.100 --profile minimal
          (cargo +1.100 xtask demo 2>&1 || true) | grep "Fieldmark needs Linux"

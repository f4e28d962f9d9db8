name: CI

on:
  pull_request:
  push:
    branches: [main]
  # These two run every slow test.
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Free disk space for the build and the test models
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet
      - name: Allow user namespaces, for the tests of full isolation and of several hosts
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
      - name: Install Rust
        run: |
          rustup toolchain install 1.95 --profile minimal --component clippy,rustfmt
          rustup default 1.95
      - uses: taiki-e/install-action@v2
        with:
          tool: cargo-nextest
      - run: .ci/run
        if: github.event_name == 'pull_request' || github.event_name == 'push'
      - run: .ci/run --all
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'

name: Wheel

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    # Binaries built on a newer system need symbols that glibc 2.34 lacks.
    container: rust:1.95-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-pip python3-venv
      - run: cargo xtask package --for-release
      - name: Check that the tag matches the version
        if: github.ref_type == 'tag'
        run: ls target/package/fieldmark-"${GITHUB_REF_NAME#v}"-*.whl
      - uses: actions/upload-artifact@v6
        with:
          name: wheel
          path: target/package/*.whl
          if-no-files-found: error

  demo:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    strategy:
      fail-fast: false
      matrix:
        python: ["3.10", "3.11", "3.12", "3.13", "3.14"]
    steps:
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@v7
        with:
          name: wheel
      - run: pip install ./*.whl
      - run: fieldmark --version
      - run: fieldmark demo --exit

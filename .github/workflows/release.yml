# A tag publishes a release. A manual run builds and tries everything, and publishes nothing.
# docs/reference/releases.md lists the settings that publishing needs.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  # No cache is used here, so that the provenance covers all of the build.
  wheel:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      # Binaries built on a newer system need symbols that glibc 2.34 lacks.
      image: rust:1.100-bookworm
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
    timeout-minutes: 180
    steps:
      - name: Free disk space on the runner
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: apt-get update && apt-get install --yes --no-install-recommends python3-pip python3-venv
      - run: cargo xtask release wheel ${TAG:+--tag "$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - uses: actions/upload-artifact@v6
        with:
          name: wheel-${{ runner.arch }}
          path: target/dist/*.whl
          if-no-files-found: error

  demo:
    needs: wheel
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
        python: ["3.10", "3.11", "3.12", "3.13", "3.14"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/download-artifact@v7
        with:
          name: wheel-${{ runner.arch }}
          path: target/dist
      - run: rustup toolchain install 1.100 --profile minimal
      - run: cargo +1.100 xtask release try

  image:
    needs: wheel
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 25
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: wheel-${{ runner.arch }}
          path: target/dist
      - run: rustup toolchain install 1.100 --profile minimal
      - run: >-
          cargo +1.100 xtask release image
          --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          --label "org.opencontainers.image.revision=$GITHUB_SHA"
      - uses: actions/upload-artifact@v6
        with:
          name: image-${{ runner.arch }}
          path: target/dist/image-*.tar
          if-no-files-found: error

  # The jobs below publish what the jobs above tried, and run no code of the repository. They all wait for this one.
  publish-wheel:
    if: github.event_name == 'push'
    needs: [test, demo, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: pypi
    permissions:
      contents: read
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: wheel-*
          merge-multiple: true
          path: dist
      - uses: actions/attest@v4
        with:
          subject-path: dist/*.whl
      - uses: pypa/gh-action-pypi-publish@release/v1

  publish-image:
    needs: publish-wheel
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
      id-token: write
      attestations: write
      packages: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: image-*
          merge-multiple: true
      - name: Push one image for both architectures
        id: push
        env:
          TOKEN: ${{ github.token }}
        run: |
          name=ghcr.io/${GITHUB_REPOSITORY,,}
          tagged=$name:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for arch in x86_64 aarch64; do
            docker load --input "image-$arch.tar"
            docker tag fieldmark "$tagged-$arch"
            docker push "$tagged-$arch"
          done
          docker manifest create "$tagged" "$tagged-x86_64" "$tagged-aarch64"
          digest=$(docker manifest push "$tagged" | tail -n 1)
          printf 'name=%s\ndigest=%s\n' "$name" "$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ steps.push.outputs.name }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
          create-storage-record: false

  publish-manual:
    needs: publish-wheel
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    permissions:
      id-token: write
      pages: write
    steps:
      - uses: actions/deploy-pages@v5
        id: deploy

  announce:
    needs: [publish-image, publish-manual]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          pattern: wheel-*
          merge-multiple: true
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum -- *.whl >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./*.whl SHA256SUMS --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "See the [changelog]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."

# A tag vX.Y.Z makes a draft release with the artefacts of make dist and the container images for amd64 and arm64.
name: release
on:
  push:
    tags: ['v[0-9]*']
permissions:
  contents: read
jobs:
  dist:
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests make network namespaces and mounts
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: ./.github/actions/setup
        with:
          cache: release
      - run: .ci/run full
      - run: make dist
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: bin/dist
  release:
    needs: dist
    runs-on: ubuntu-24.04 # has Docker and gh
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: bin/dist
      - run: make dist-image
      - run: make release
        env:
          GH_TOKEN: ${{ github.token }}

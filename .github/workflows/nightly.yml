name: nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
permissions:
  contents: read
jobs:
  nightly:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests make network namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        command:
          - make nightly
          - make vulncheck
          - make dist
          - .ci/run full # only this checks that the runs have seen enough faults
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.command }}
      - run: ${{ matrix.command }}

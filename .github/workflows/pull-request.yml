# Every stage of .ci/run, in parallel jobs. TestWorkflows fails if one is missing here.
name: pull request
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
jobs:
  stages:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests make network namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        stages:
          - test sweeps cached-pass
          - race
          - tidy lint workflows doc-links go-api
          - cross-vet arm64 examples embedded
          - known-bugs
          - simulation fuzz
          - last-release upgrade first-day
          - packages compose compose-docker kubernetes alerts
          - library-python library-node frameworks
          - library-java jjwt http-clients
          - gateways oauth redis console
          - rotation oracle troubleshooting resize-and-rotate
          - network-faults client-failover crash-loop
          - hostile-input cluster-faults
          - bench
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.stages }}
      - run: .ci/run ${{ matrix.stages }}

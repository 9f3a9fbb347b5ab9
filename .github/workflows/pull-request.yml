# Every stage of .ci/run, in parallel jobs. A test in test/docs fails if one is missing here.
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
    timeout-minutes: 45
    container:
      image: golang:1.26-bookworm
      options: --privileged --init # the tests make network namespaces and mounts
    strategy:
      fail-fast: false
      matrix:
        stages:
          - readme
          - test sweeps testcache
          - race-core race
          - tidy columns lint lint-modules ci workflows go-api
          - cross-vet arm64 examples embedded
          - known-bugs
          - simulation fuzz
          - compat upgrade readme-demo demo docs privileged journal
          - packages production alerts
          - compose chart
          - helm
          - kustomize
          - library-python library-node
          - frameworks
          - library-java libraries-full jjwt http-clients
          - gateways oauth providers redis browser postgres
          - refresh oracle operations
          - partition secret clients propagation issuers crash
          - overload nemesis applications
          - lostwrites nemesis-disk leases
          - proxied balancer
          - bench
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build earlier releases
      - uses: ./.github/actions/setup
        with:
          cache: ${{ matrix.stages }}
      - run: .ci/run ${{ matrix.stages }}
  docker:
    runs-on: ubuntu-24.04 # has Docker, which the image golang lacks
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests build an earlier release
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: make source-image
      - run: .ci/run docker # builds from source
  macos:
    runs-on: macos-15
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: go run ./cmd/revokd demo
      - run: go test ./...
  windows:
    runs-on: windows-2025
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v5
        with:
          go-version-file: go.mod
      - run: go run ./cmd/revokd demo
      # The tests of other packages assume Unix: signals, file modes, or removing a locked file.
      - run: go test ./embedded ./revokdtest ./internal/audit ./internal/shared/atomicfile ./internal/shared/clock ./internal/shared/platform
      - run: go test ./internal/journal -run TestOS

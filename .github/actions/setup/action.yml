name: setup
description: Node.js, micromamba and the Go caches. The stages of .ci/run install everything else.
inputs:
  cache:
    description: Name of this job's build cache
    required: true
runs:
  using: composite
  steps:
    - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      shell: bash
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - uses: mamba-org/setup-micromamba@v2 # for programs that Debian lacks
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
    - uses: actions/cache@v4
      with:
        path: |
          /go/pkg/mod
          ~/.cache/go-build
        key: go-${{ inputs.cache }}-${{ hashFiles('**/go.sum') }}

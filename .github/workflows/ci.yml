name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    env:
      # The first push of a branch or tag has no earlier commit.
      BASE: ${{ github.event.pull_request.base.sha || (!github.event.created && github.event.before) || '' }}
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0 # the compatibility tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: 1.27.5
          cache-dependency-path: "**/go.sum"
      # Root can install the missing tools and create network namespaces.
      - run: sudo env "PATH=$PATH" "BASE=$BASE" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" .ci/run all

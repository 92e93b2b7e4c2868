name: Containers
on:
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  containers:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: 1.27.5
      - name: Install what the runner lacks
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y --no-install-recommends containernetworking-plugins busybox-static mmdebstrap \
            debian-archive-keyring systemd-container
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/conda" --override-channels --channel conda-forge micromamba=2.9.0
          echo "$RUNNER_TEMP/conda/bin" >>"$GITHUB_PATH"
      - run: sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" make long ONLY=containers

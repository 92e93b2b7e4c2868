name: Nightly
on:
  schedule:
    - cron: "17 3 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  search:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          persist-credentials: false
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: 1.27.5
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./...
      - run: make race ONLY=all
        if: ${{ !cancelled() }}
      - run: make search ONLY=all FOR=5m SEED="$((GITHUB_RUN_ID % 4000000000))"
        if: ${{ !cancelled() }}
      - name: Print the inputs that failed
        if: failure()
        run: git ls-files -oz --exclude-standard '*/testdata/fuzz/*' | xargs -0r tail -vn +1
  containers:
    uses: ./.github/workflows/containers.yml
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@de0fac2e4500dabe0009e67214ff5f5447ce83dd # v6.0.2
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: 1.27.5
      - uses: actions/setup-node@2028fbc5c25fe9cf00d9f06a71cc4710d4507903 # v6.0.0
        with:
          node-version-file: .node-version
      - name: Install what the tests need
        run: |
          sudo apt-get update -q
          sudo apt-get install -q -y --no-install-recommends prometheus strace
          "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/conda" --override-channels --channel conda-forge micromamba=2.9.0
          echo "$RUNNER_TEMP/conda/bin" >>"$GITHUB_PATH"
      - run: sudo env "PATH=$PATH" "GOCACHE=$(go env GOCACHE)" "GOMODCACHE=$(go env GOMODCACHE)" make long ONLY=shortest

# Every target is one command that can be typed by hand; `make help` lists the common ones.
GOLANGCI_VERSION := v2.16.0
BUF_VERSION := 1.76.0
PROTOC_GEN_GO_VERSION := v1.36.12
PROTOC_GEN_GO_GRPC_VERSION := v1.6.2
TOOLS := $(CURDIR)/bin
GOLANGCI := $(TOOLS)/golangci-lint-$(GOLANGCI_VERSION)/golangci-lint
# Resumable tests keep their results here.
RESULTS := $(TOOLS)
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false'
# With cgo, Pebble would compile a C library, and every program would need the external linker.
export CGO_ENABLED ?= 0
FUZZ ?= 20000x
MINUTES ?= 30
MUTANTS ?= $$(go run ./internal/testing/sized mutants || echo ./...)

# $(call choose-test,NAME=FUNCTION...) is the function that TEST names, by default the first.
choose-test = $(or $(word 2,$(subst =, ,$(filter $(if $(TEST),$(TEST)=)%,$(1)))),\
	$(error TEST must be one of: $(filter-out Test%,$(subst =, ,$(1)))))

# Some targets have the name of a directory.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' Makefile)

define HELP
Build
  build          the binary, in ./bin
  fmt            format the Go and Python code
  generate       the protobuf code
  release        archives, Debian packages and images, in ./dist

Tests that `.ci/run all` runs
  test           unit tests, clusters in virtual time, and a sample of the seeds
  full           all seeds and sizes
  repeat         each new or changed test, up to 200 times
  mutants        disable each safety rule, and check that a test detects it
  starvation     drawn functions must commit, or end with the reason
  e2e            real processes, signals and sockets
  browser        the console in Chromium
  python         the Python client
  promises       compatibility with the latest release
  race           the race detector; CI runs a part
  lint           the linters

Long tests
  long-targets   the shortest form of each long test
  fuzz           the fuzz targets
  all-calls      every fault at every call of backups, imports and others
  search         random loads, faults and commands in virtual time; takes TEST and MINUTES
  mutant-search  check that the simulators detect disabled rules
  blocked-calls  lost progress when a system call blocks; takes MINUTES
  sim            the simulators; takes SEEDS
  chaos          faults in real processes

Benchmarks
  benchmarks     measure and publish all tables (two hours), or ONLY=events
  readme         regenerate the tables and plots from docs/results
  bench-release  compare this tree with the latest release

`make help-all` lists every target, with its variables and requirements.
endef

help: ## list the common targets
	@: $(info $(HELP))

help-all: ## list every target
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/; s/.(MINUTES) minutes/MINUTES ($(MINUTES))/; s/.(FUZZ)/FUZZ ($(FUZZ))/'

build: ## build the binary into ./bin
	go build -o $(TOOLS)/viewline ./cmd/viewline

test: ## unit tests, clusters in virtual time, and a sample of the seeds
	go test ./...

repeat: ## each test that is new or changed since BASE up to 200 times, within BUDGET (3m); BASE defaults to a day before HEAD
	go run ./internal/testing/repeat $(if $(BUDGET),-budget $(BUDGET)) $(BASE)

full: ## the tests that have more seeds and larger sizes, at full size, and those of the logs without io_uring
	status=0; \
	selection=$$(go run ./internal/testing/sized) && VIEWLINE_TEST_FULL=1 go test -vet=off -timeout 80m $$selection || status=1; \
	VIEWLINE_PORTABLE_IO=1 go test -tags e2e -vet=off ./replication/internal/wal ./replication/vr/storage || status=1; \
	VIEWLINE_PORTABLE_IO=1 go test -vet=off ./replication/raft -run 'WAL|Prefix|Damaged' || status=1; \
	exit $$status

all-calls: ## inject every fault at every call of the operations of many steps; the other targets inject a sample
	VIEWLINE_TEST_ALL_CALLS=1 go test -run . -vet=off -timeout 1h $$(grep -rl --include='*_test.go' 'failcall\.Run\|VIEWLINE_TEST_ALL_CALLS' . | xargs -n1 dirname | sort -u)

test-mutants = go test -vet=off -overlay $(TOOLS)/mutants/overlay.json

mutants: ## disable each safety rule, and check that a scripted test detects it; MUTANTS="./internal/verify/sim/group -v" selects packages and flags, and CACHED=1 skips unchanged packages
	go run ./internal/testing/mutants $(TOOLS)/mutants
ifeq ($(origin MUTANTS)$(filter 1,$(CACHED)),file)
	: >$(TOOLS)/mutants/disabled
	VIEWLINE_TEST_DISABLED=$(TOOLS)/mutants/disabled $(test-mutants) -count=1 -timeout 60m $(MUTANTS)
	go test -count=1 ./internal/testing/mutants -run TestEveryRuleWasDisabled -disabled $(TOOLS)/mutants/disabled
else
	$(test-mutants) $(if $(filter 1,$(CACHED)),,-count=1) -timeout 60m $(MUTANTS)
endif

mutant-search: SHELL := bash -o pipefail
mutant-search: ## check that the simulators' random faults detect the disabled rules too; resumable; takes CASES
	go run ./internal/testing/mutants $(TOOLS)/mutants
	$(test-mutants) -count=1 -timeout 0 -v ./internal/verify/sim/group ./internal/verify/sim/cluster -run '^TestSearchForMutants$$/($(CASES))' \
		-search $(TOOLS)/mutant-seeds | tee $(TOOLS)/mutants/search.log
	@grep -q 'PASS: TestSearchForMutants/' $(TOOLS)/mutants/search.log || { echo "no mutant matches CASES" >&2 && exit 1; }

e2e: ## the tests with real processes, signals, sockets and the largest sizes
	scripts/e2e.sh

browser: build ## the tests of the console in headless Chromium; needs chromium and npm
	scripts/browser.sh --test --test-reporter=spec cmd/viewline/internal/console/browser/console.test.mjs

python: build ## install and test the Python client; needs micromamba, or Python 3.10 or later with venv
	VIEWLINE_TEST_BINARY=$(TOOLS)/viewline scripts/python.sh

screenshot: build ## regenerate docs/images/console*.png; needs chromium, npm and the font Inter
	scripts/browser.sh cmd/viewline/internal/console/browser/screenshot.mjs docs/images

race: ## the tests of `make test` under the race detector; PACKAGES=core selects those of CI, and PACKAGES=rest the others
	scripts/race.sh $(PACKAGES)

long-targets: ## the shortest form of each long test target: resumable; needs root on Linux; TARGETS="search chaos" selects some
	scripts/long-targets.sh $(TARGETS)

$(GOLANGCI):
	GOBIN=$(@D) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	ln -sf $@ $(TOOLS)/golangci-lint # a stable path for editors

fmt: $(GOLANGCI) ## format the Go and Python code; CHECK=1 only prints the differences
	scripts/fmt.sh $(GOLANGCI) $(if $(CHECK),--diff)

lint: $(GOLANGCI) ## vet and the other linters, in their pinned version, on all modules and the end-to-end tests
	status=0; for module in . bench/peers packaging; do (cd $$module && $(GOLANGCI) run) || status=1; done; exit $$status
	! grep -E 'hashicorp/go-metrics v0\.[7-9]' go.mod # go.mod says why

lint-python: ## lint and type-check the Python client; needs micromamba, or Python 3.10 or later with venv
	scripts/lint-python.sh

lint-scripts: ## lint and type-check the console's page, and the Python and JavaScript examples; needs npm
	scripts/lint-scripts.sh

cross: ## type-check everything for macOS and Windows, and vet the code that is specific to them
	go run ./internal/testing/typecheck darwin/arm64 windows/amd64
	for target in darwin/arm64 windows/amd64; do \
		GOOS=$${target%/*} GOARCH=$${target#*/} go vet $(UNOPTIMIZED) ./internal/base/sys/platform ./internal/base/sys/fsutil ./internal/base/sys/proc || exit 1; \
	done

release: ## build archives, Debian packages, images and checksums into ./dist; PLATFORMS=linux/amd64,darwin/arm64 selects some
	rm -rf dist
	go run -C packaging . $(if $(PLATFORMS),--platforms $(PLATFORMS)) $(if $(MAINTAINER),--maintainer "$(MAINTAINER)")

release-smoke: ## build the Linux archive from the tests' compiled packages, and run it
	go test -C packaging -vet=off .
	go run -C packaging . --quick --platforms linux/$$(go env GOHOSTARCH) --out $(TOOLS)/dist
	scripts/release-test.sh $(TOOLS)/dist archive

release-test: ## install and run the archive, the package and the image in ./dist; needs root, mmdebstrap, umoci and jq
	scripts/release-test.sh dist $(or $(FORMATS),archive deb image)

release-repeat: ## build this commit again with an empty cache, and compare with ./dist; takes PLATFORMS too
	scripts/release-repeat.sh $(if $(PLATFORMS),--platforms $(PLATFORMS))

lint-workflows: ## lint the GitHub workflows and the scripts of CI
	scripts/lint-workflows.sh

generate: ## regenerate the protobuf code; CHECK=1 fails unless the committed code was current; needs npm
	test -x $(TOOLS)/protoc-gen-go || GOBIN=$(TOOLS) go install google.golang.org/protobuf/cmd/protoc-gen-go@$(PROTOC_GEN_GO_VERSION)
	test -x $(TOOLS)/protoc-gen-go-grpc || GOBIN=$(TOOLS) go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@$(PROTOC_GEN_GO_GRPC_VERSION)
	test -x $(TOOLS)/node_modules/.bin/buf || npm install --silent --no-save --prefix $(TOOLS) @bufbuild/buf@$(BUF_VERSION)
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf lint
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf generate
	$(if $(CHECK),git diff --exit-code -- proto)

promises: ## programs, clients and nodes of the latest release still work with this tree, and older clusters migrate
	scripts/promises.sh
	scripts/promises.sh migration

fuzz: ## $(FUZZ) executions of every fuzz target
	scripts/fuzz.sh $(FUZZ)

sim: SEEDS ?= 500000
sim: ## 500,000 seeds of the group simulator, and a hundredth of that of whole clusters; takes SEEDS
	go test ./internal/verify/sim/group -run 'TestSeeds$$' -seeds $(SEEDS) -timeout 0
	go run ./cmd/viewline sim cluster --seeds $$((($(SEEDS) + 99) / 100))

sim-profile: PROFILE ?= joins
sim-profile: SEEDS ?= $(if $(filter spills,$(PROFILE)),20000,100000)
sim-profile: build ## simulated clusters of one PROFILE: joins (100,000 SEEDS, 90 minutes of CPU time) or spills (20,000, 50 minutes); resumable
	mkdir -p $(RESULTS)/$(PROFILE)
	for start in $$(seq 1 1000 $(SEEDS)); do \
		count=$$(($(SEEDS) - start < 1000 ? $(SEEDS) - start + 1 : 1000)); \
		result=$(RESULTS)/$(PROFILE)/$$start+$$count.json; test -e $$result && continue; \
		$(TOOLS)/viewline sim cluster --profile $(PROFILE) --start $$start --seeds $$count -o json >$$result.part && mv $$result.part $$result || exit; \
	done

search: ## seeds of a TEST on real nodes in virtual time, for $(MINUTES) minutes on each backend: mixed (default), operations, auto-shards, sick-nodes or fault-pairs; resumable
	scripts/seeds.sh $(or $(TEST),mixed) $(MINUTES)

programs: ## compare the goodput of drawn programs in virtual time with stored results: resumable; takes PROGRAMS, SEED, BASELINE and UPDATE=1
	go test -tags e2e -vet=off ./cmd/viewline/internal/programs -run '^TestSearch$$' -v -count 1 -timeout 0 \
		-programs $(or $(PROGRAMS),0) -seed $(or $(SEED),1) -update=$(or $(UPDATE),0) \
		$(if $(BASELINE),-baseline "$(abspath $(BASELINE))") \
		-results $(RESULTS)/programs/$(shell { git rev-parse HEAD && git diff HEAD; } | git hash-object --stdin)

starvation: ## search in virtual time for calls that starve, or that wait or fail for no reason of their own: a quarter of a second for each seed; takes SEED, SEEDS (400) and BACKEND
	GOGC=400 go test -C internal/testing/starvation -vet=off -run '^TestSearch$$' -timeout 0 \
		-seed $(or $(SEED),1) -seeds $(or $(SEEDS),400) -backend $(or $(BACKEND),vr)

mixed-versions: ## chaos and the mixed workload with nodes and clerks of the latest release: eight cases of $(MINUTES) minutes; needs flock; takes CASES, PARALLEL, PAUSE, KINDS
	scripts/mixed-versions.sh $(MINUTES) $(RESULTS)/mixed-versions

sustained-state: ## one state machine under ten minutes of load in virtual time: its memory, and outcomes at 100,000 commits/s
	VIEWLINE_TEST_LONG=1 go test ./txn/history -run '^TestLong' -v -timeout 30m

containers: ## run the manual's procedures on real Docker, Kubernetes and systemd: under 30 minutes for each backend, resumable; needs root on Linux; takes CASES="compose/vr kubernetes/raft backup-job/vr", SEED and DNS_TTL
	scripts/containers.sh $(CASES) $(if $(SEED),-seed $(SEED)) $(if $(DNS_TTL),-dns-ttl $(DNS_TTL))

e2e-full: ## under load, grow one node to five, replace each, and go from 2 shards to 8 and back; TEST=backups backs up a spilled store to a slow bucket instead
	VIEWLINE_TEST_LONG=1 go test -tags e2e -vet=off ./cmd/viewline -v -count 1 -timeout 1h \
		-run '^$(call choose-test,growth=TestGrowthUnderLoad backups=TestBackupOfASpilledStoreUnderWrites)$$'

monitoring: ## run the dashboard's queries and the latency alerts against loaded clusters, with a failover; needs Linux and prometheus
	VIEWLINE_TEST_LONG=1 go test -tags e2e -vet=off ./cmd/viewline -run '^TestMonitoring$$' -v -count 1

chaos: ## kill, stop and divide real processes under load; takes FLAGS="--spill --moves --backend raft --duration 20m"
	scripts/chaos.sh $(FLAGS)

sick-parts: $(if $(BINARY),,build) ## pauses and reports with a sick disk or link, or with TEST=false-alarms changes of primary without one: 40 minutes, resumable; needs root and strace; takes HOLD, CASES, PARALLEL, BINARY
	$(chaos-test) -run '^$(call choose-test,pauses=TestSickParts false-alarms=TestFalseAlarms)$$/$(CASES)' \
		-parallel $(or $(PARALLEL),1) -results $(RESULTS)/sick

blocked-calls: $(if $(BINARY),,build) ## search for lost progress by blocking each kind of system call, for $(MINUTES) minutes; TEST=call-sites checks that it misses none; resumable; needs Linux on amd64; takes ACTIVITIES, CASES, PARALLEL, HOLD, BINARY
	$(chaos-test) -run '^$(call choose-test,progress=TestBlockedCalls call-sites=TestBlockedCallsReachEverySite)$$' \
		-parallel 2 -results $(RESULTS)/blocked-calls -minutes $(MINUTES) -clusters $(or $(PARALLEL),2) \
		-activities '$(ACTIVITIES)' -cases '$(CASES)'

chaos-test = go test -tags e2e -vet=off ./cmd/viewline/internal/chaos -v -count 1 -timeout 0 \
	-hold $(or $(HOLD),0) -binary $(abspath $(or $(BINARY),$(TOOLS)/viewline))

small-volumes: ## fill, restart and free volumes of 128 MiB and 1 GiB: half an hour, resumable; TEST=full-cluster grows a cluster with full volumes instead; needs root and 12 GB of memory; takes CASES
	go test -tags e2e -vet=off ./cmd/viewline -v -count 1 -timeout 0 -parallel 1 -volumes $(RESULTS)/volumes \
		-run '^$(call choose-test,fill=TestSmallVolumes full-cluster=TestFullClusterGrows)$$/$(CASES)'

small-machines: $(if $(BINARY),,build) ## peak memory of nodes on 512 and 384 MiB: 45 minutes and 10 GB of disk, resumable; needs unshare; takes CASES, MEGABYTES, PARALLEL, BINARY
	go test -tags e2e -vet=off ./cmd/viewline -run '^TestSmallMachines$$/$(CASES)' -v -count 1 -timeout 0 -parallel $(or $(PARALLEL),1) \
		$(if $(MEGABYTES),-small-megabytes $(MEGABYTES)) -small-results $(RESULTS)/small-machines -small-binary $(abspath $(or $(BINARY),$(TOOLS)/viewline))

benchmarks: ## measure again and rewrite docs/results and the figures in the docs: about two hours, resumable; needs etcd and PostgreSQL; ONLY=etcd,postgres selects tables, PUBLISH="--help" lists flags
	go run ./bench/internal/publish $(if $(ONLY),--only $(ONLY) --publish) $(PUBLISH)

readme: ## regenerate the tables and plots of docs/measure/BENCHMARKS.md and README.md from docs/results
	go run ./bench/internal/publish --docs

bench-workloads: build ## verify SmallBank and TPC-C at full size on both backends, also with a killed primary; CASES="smallbank 1" omits 4 warehouses
	scripts/bench-workloads.sh $(TOOLS)/viewline $(CASES)

bench-clients: build ## verify one run of three clients with different clocks in network namespaces; needs root on Linux
	BENCH_TEST_VIEWLINE=$(TOOLS)/viewline go test -tags e2e -vet=off ./bench -run '^TestClientsInNamespaces$$' -v -count 1

bench-load: ## load 10^6 and 10^7 keys into one replica, and print the costs per key: ten minutes and 6 GiB; LOAD_KEYS sets the sizes
	for keys in $(or $(LOAD_KEYS),1000000 10000000); do go test ./shardserver -run '^$$' -bench '^BenchmarkLoad$$' -benchtime $${keys}x -timeout 1h || exit; done

bench-import: ## import 10^5 and 10^6 lines, and print the ratio to one caller's puts and the peak memory: a few minutes; IMPORT_LINES sets the sizes
	go test ./cmd/viewline/internal/dump -run '^$$' -bench '^BenchmarkImport$$' -benchtime 1x -timeout 1h -lines '$(or $(IMPORT_LINES),100000 1000000)'

bench-nodes: ## measure real nodes without publishing; BENCH is ManyShards, Moves or ScaleOut (about ten minutes each), Aged (35 minutes) or Disk (90 minutes, 15 GB); needs Linux, and cgroups for ScaleOut; takes CASES=vr and FLAGS
	$(if $(filter Aged Disk ManyShards Moves ScaleOut,$(BENCH)),,$(error BENCH must be Aged, Disk, ManyShards, Moves or ScaleOut))
	go test -vet=off -tags e2e ./cmd/viewline -run '^$$' -bench '^Benchmark$(BENCH)$$/$(CASES)' -benchtime 1x -timeout 0 $(FLAGS)

bench-peers: SYSTEM ?= etcd
bench-peers: build ## compare with etcd, or with SYSTEM=postgres, in interleaved runs: half an hour; PEERS="--help" lists flags, PEERS="--rows put1" sets one
	$(if $(filter etcd postgres,$(SYSTEM)),,$(error SYSTEM must be etcd or postgres))
	$(if $(filter postgres,$(SYSTEM)),go test -C bench/peers -tags e2e -run Postgres ./internal/compare)
	go build -C bench/peers -o $(TOOLS)/bench-$(SYSTEM) ./$(SYSTEM)
	$(TOOLS)/bench-$(SYSTEM) --viewline $(TOOLS)/viewline $(PEERS)

bench-release: ## compare this tree with the latest release: about 40 minutes, resumable; ROWS=txn1,shards8 selects loads, RELEASE="d50b9eba 6 --shards 2" sets the release, pairs and flags, NEW another commit or program, and NEW_ENV its environment
	scripts/bench-release.sh $(RELEASE)

bench-features: ## time each feature beside its peer, or beside the commit OLD: resumable; needs Linux and Python; FEATURES="--rows tree-*" selects rows, FEATURES=--help lists flags
	set -f; scripts/bench-features.sh $(FEATURES)

bench-protocols: ## compare VR with Raft, one difference at a time, and rewrite docs/measure/VR-OR-RAFT.md: twelve minutes, resumable; PROTOCOLS="--help" lists flags
	cd bench/peers && go build -buildvcs=false -o $(TOOLS)/bench-protocols ./protocols
	$(TOOLS)/bench-protocols --commit $$(git describe --always --dirty --abbrev=8) $(PROTOCOLS)

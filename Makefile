# Every target is one command that can be typed by hand; `make help` lists the common ones.
GOLANGCI_VERSION := v2.15.0
BUF_VERSION := 1.75.0
PROTOC_GEN_GO_VERSION := v1.36.12
PROTOC_GEN_GO_GRPC_VERSION := v1.6.2
TOOLS := $(CURDIR)/bin
# Resumable tests keep their results here.
RESULTS := $(TOOLS)
UNOPTIMIZED := -gcflags='all=-N -l -dwarf=false'
# With cgo, Pebble would compile a C library, and every program would need the external linker.
export CGO_ENABLED ?= 0
FUZZ ?= 20000x
MINUTES ?= 30
MUTANTS ?= $$(go run ./internal/testutil/sized mutants || echo ./...)

.PHONY: full-cluster small-volumes repeat long-targets help help-all nightly build test full all-calls mutants e2e browser python screenshot race lint lint-scripts lint-examples cross generate generate-check promises fuzz sim sim-joins sim-spills chaos-spill sick-parts false-alarms small-machines bench-disk operations auto-shards sick-nodes fault-pairs blocked-calls call-sites mixed mixed-versions programs sustained-state containers growth backups monitoring chaos benchmarks readme bench bench-workloads bench-clients bench-load bench-import bench-trace bench-histograms bench-scale bench-scale-out bench-aged bench-random bench-moves bench-shards bench-protocols bench-replication bench-peers bench-postgres bench-release

define HELP
Build
  build          the binary, in ./bin
  generate       the protobuf code
  release        archives, Debian packages and images, in ./dist

Tests that CI (.ci/run) runs
  test           unit tests, clusters in virtual time, and a sample of the seeds
  full           all seeds and sizes
  repeat         each new or changed test, up to 200 times
  mutants        disable each safety rule, and check that a test detects it
  e2e            real processes, signals and sockets
  browser        the console in Chromium
  python         the Python client
  promises       compatibility with released versions
  race           the race detector; CI runs a part
  lint           the linters

Long tests
  long-targets   the shortest form of each long test
  nightly        fuzzing, and the race detector on the packages that CI omits
  all-calls      every fault at every call of backups, imports and others
  mixed          all features in one checked workload; takes MINUTES
  operations     random operator commands and faults; takes MINUTES
  fault-pairs    lost progress under pairs of faults; takes MINUTES
  blocked-calls  lost progress when a system call blocks; takes MINUTES
  sim            the simulators; takes SEEDS
  chaos          faults in real processes

Benchmarks
  benchmarks     measure and publish all tables (4 hours), or ONLY=moves
  readme         regenerate the tables and plots from docs/results
  bench-release  compare this tree with the latest release

`make help-all` lists every target, with its variables and requirements.
endef

help: ## list the common targets
	@: $(info $(HELP))

help-all: ## list every target
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/'

build: ## build the binary into ./bin
	go build -o $(TOOLS)/viewline ./cmd/viewline

test: ## unit tests, clusters in virtual time, and a sample of the seeds
	go test ./...

repeat: ## each test that is new or changed since BASE up to 200 times, within three minutes; BASE defaults to a day before HEAD
	go run ./internal/testutil/repeat $(BASE)

full: ## the tests that have more seeds and larger sizes, at full size, and those of the logs without io_uring
	selection=$$(go run ./internal/testutil/sized) && VIEWLINE_TEST_FULL=1 go test -vet=off -timeout 80m $$selection
	VIEWLINE_PORTABLE_IO=1 go test -tags e2e -vet=off ./replication/internal/wal ./replication/vr/storage
	VIEWLINE_PORTABLE_IO=1 go test -vet=off ./replication/raft -run 'WAL|Prefix|Damaged'

all-calls: ## inject every fault at every call of the operations of many steps; the other tiers inject a sample
	VIEWLINE_TEST_ALL_CALLS=1 go test -vet=off -timeout 1h $$(grep -rl --include='*_test.go' 'failcall\.Run\|VIEWLINE_TEST_ALL_CALLS' . | xargs -n1 dirname | sort -u)

mutants: ## disable each safety rule, and check that a test detects it; MUTANTS="./sim/group -v" selects packages and flags
	go run ./internal/testutil/mutants $(TOOLS)/mutants
	: >$(TOOLS)/mutants/disabled
	VIEWLINE_TEST_DISABLED=$(TOOLS)/mutants/disabled go test -count=1 -vet=off -timeout 60m -overlay $(TOOLS)/mutants/overlay.json $(MUTANTS)
ifeq ($(origin MUTANTS),file)
	go test -count=1 ./internal/testutil/mutants -run TestEveryRuleWasDisabled -disabled $(TOOLS)/mutants/disabled
endif

e2e: ## the tests with real processes, signals, sockets and the largest sizes
	scripts/e2e.sh

browser: build ## the tests of the console in headless Chromium; needs chromium and npm
	scripts/browser.sh --test --test-reporter=spec cmd/viewline/internal/console/browser/console.test.mjs

python: build ## lint, install and test the Python client; needs micromamba, or Python 3.10 or later with venv
	VIEWLINE_TEST_BINARY=$(TOOLS)/viewline scripts/python.sh

screenshot: build ## regenerate docs/images/console*.png; needs chromium, npm and the font Inter
	scripts/browser.sh cmd/viewline/internal/console/browser/screenshot.mjs docs/images

race: ## the tests of `make test` under the race detector
	scripts/race.sh

long-targets: ## the shortest form of each long test target: resumable; needs root on Linux; TARGETS="mixed growth" selects some
	scripts/long-targets.sh $(TARGETS)

nightly: ## fuzzing, and the race detector on the packages that CI omits
	scripts/fuzz.sh $(FUZZ); fuzzed=$$?; scripts/race.sh rest && exit $$fuzzed

lint: ## vet and the other linters, in their pinned version, also on the end-to-end tests
	test -x $(TOOLS)/golangci-lint || GOBIN=$(TOOLS) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	$(TOOLS)/golangci-lint run

lint-scripts: ## lint and type-check the console's page, and the Python and JavaScript examples; needs npm
	scripts/lint-scripts.sh

lint-examples: lint-scripts

cross: ## type-check everything for macOS and Windows, and vet the code that is specific to them
	go run ./internal/testutil/typecheck darwin/arm64 windows/amd64
	for target in darwin/arm64 windows/amd64; do \
		GOOS=$${target%/*} GOARCH=$${target#*/} go vet $(UNOPTIMIZED) ./internal/sys/platform ./internal/sys/fsutil ./internal/sys/proc || exit 1; \
	done

.PHONY: release release-smoke release-test release-repeat lint-workflows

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

lint-workflows: ## lint the GitHub workflows
	scripts/lint-workflows.sh

generate: ## regenerate the protobuf code (needs npm)
	test -x $(TOOLS)/protoc-gen-go || GOBIN=$(TOOLS) go install google.golang.org/protobuf/cmd/protoc-gen-go@$(PROTOC_GEN_GO_VERSION)
	test -x $(TOOLS)/protoc-gen-go-grpc || GOBIN=$(TOOLS) go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@$(PROTOC_GEN_GO_GRPC_VERSION)
	test -x $(TOOLS)/node_modules/.bin/buf || npm install --silent --no-save --prefix $(TOOLS) @bufbuild/buf@$(BUF_VERSION)
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf lint
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf generate

generate-check: generate ## fail when the committed generated code is not current
	git diff --exit-code -- proto

promises: ## programs, clients and nodes of released versions still work with this tree
	scripts/promises.sh

fuzz: ## $(FUZZ) executions of every fuzz target
	scripts/fuzz.sh $(FUZZ)

sim: SEEDS ?= 500000
sim: ## 500,000 seeds of the group simulator, and a hundredth of that of whole clusters; takes SEEDS
	go test ./sim/group -run 'TestSeeds$$' -seeds $(SEEDS) -timeout 0
	go run ./cmd/viewline sim cluster --seeds $$((($(SEEDS) + 99) / 100))
	go run ./cmd/viewline sim cluster --profile oldFormats --seeds $$((($(SEEDS) + 399) / 400))

sim-joins: build ## 100,000 seeds of clusters whose nodes join and are lost while slots move: 90 minutes of CPU time, resumable; takes SEEDS
	$(call sim-profile,joins,$(or $(SEEDS),100000))

sim-spills: build ## 20,000 seeds of clusters whose replicas spill, with moves and read errors: 50 minutes of CPU time, resumable; takes SEEDS
	$(call sim-profile,spills,$(or $(SEEDS),20000))

define sim-profile
mkdir -p $(RESULTS)/$(1)
for start in $$(seq 1 1000 $(2)); do \
	count=$$(($(2) - start < 1000 ? $(2) - start + 1 : 1000)); \
	result=$(RESULTS)/$(1)/$$start+$$count.json; test -e $$result && continue; \
	$(TOOLS)/viewline sim cluster --profile $(1) --start $$start --seeds $$count -o json >$$result.part && mv $$result.part $$result || exit; \
done
endef

operations: ## random operator commands and faults on real nodes in virtual time, for $(MINUTES) minutes on each backend; resumable
	scripts/seeds.sh operations TestOperations $(MINUTES)

auto-shards: ## the workload of mixed with plan --shards auto, while nodes come and go, for $(MINUTES) minutes on each backend; resumable
	scripts/seeds.sh auto-shards TestOperationsWithAutoShards $(MINUTES)

sick-nodes: ## hung, slow and failing disks and broken links on real nodes in virtual time, for $(MINUTES) minutes on each backend; resumable
	scripts/seeds.sh sick-nodes TestSickNodes $(MINUTES)

fault-pairs: ## search for lost progress under pairs of faults in virtual time, for $(MINUTES) minutes on each backend; resumable
	scripts/seeds.sh fault-pairs TestFaultPairs $(MINUTES)

programs: ## search drawn programs for lost goodput in virtual time: about an hour, resumable; takes PROGRAMS and SEED
	go test -vet=off ./cmd/viewline/internal/programs -run '^TestSearch$$' -v -count 1 -timeout 0 \
		-programs $(or $(PROGRAMS),300) -seed $(or $(SEED),1) \
		-results $(RESULTS)/programs/$(shell { git rev-parse HEAD && git diff HEAD; } | git hash-object --stdin)

mixed: ## all features in one checked workload, with faults, spills, moves and backups, for $(MINUTES) minutes on each backend; resumable
	scripts/seeds.sh mixed TestMixedWorkload $(MINUTES)

mixed-versions: ## chaos and the mixed workload with nodes and clerks of the latest release: eight cases of $(MINUTES) minutes; needs flock; takes CASES, PARALLEL, PAUSE, KINDS
	scripts/mixed-versions.sh $(MINUTES) $(RESULTS)/mixed-versions

sustained-state: ## one state machine under ten minutes of load in virtual time: its memory, and outcomes at 100,000 commits/s
	VIEWLINE_TEST_LONG=1 go test ./txn/history -run '^TestLong' -v -timeout 30m

containers: ## run the manual's procedures on real Docker, Kubernetes and systemd: under 30 minutes for each backend, resumable; needs root on Linux; takes CASES="compose/vr kubernetes/raft", SEED and DNS_TTL
	scripts/containers.sh $(CASES) $(if $(SEED),-seed $(SEED)) $(if $(DNS_TTL),-dns-ttl $(DNS_TTL))

growth: ## under load, grow one node to five, replace each, and go from 2 shards to 8 and back, on both backends
	VIEWLINE_TEST_LONG=1 go test -tags e2e ./cmd/viewline -run '^TestGrowthUnderLoad$$' -v -count 1 -timeout 30m

backups: ## back up a spilled store under writes to a slow bucket, and compare its restores, on both backends: four minutes
	VIEWLINE_TEST_LONG=1 go test -tags e2e ./cmd/viewline -run '^TestBackupOfASpilledStoreUnderWrites$$' -v -count 1 -timeout 30m

monitoring: ## run the dashboard's queries and the latency alerts against loaded clusters, with a failover; needs Linux and prometheus
	VIEWLINE_TEST_LONG=1 go test -tags e2e -vet=off ./cmd/viewline -run '^TestMonitoring$$' -v -count 1

chaos: ## kill, stop and divide real processes under load
	scripts/chaos.sh

sick-parts: $(if $(BINARY),,build) ## pauses and reports with a sick disk or link: half an hour, resumable; needs root and strace; takes HOLD, CASES, PARALLEL, BINARY
	$(call sick-test,TestSickParts)

false-alarms: $(if $(BINARY),,build) ## changes of primary without a sick node: 40 minutes, resumable; takes the variables of sick-parts
	$(call sick-test,TestFalseAlarms)

blocked-calls: $(if $(BINARY),,build) ## search for lost progress by blocking each kind of system call, for $(MINUTES) minutes; resumable; needs Linux on amd64; takes ACTIVITIES, CASES, PARALLEL, HOLD, BINARY
	$(call blocked-test,TestBlockedCalls) -minutes $(MINUTES) -clusters $(or $(PARALLEL),2) -hold $(or $(HOLD),0) \
		-activities '$(ACTIVITIES)' -cases '$(CASES)'

call-sites: $(if $(BINARY),,build) ## check that blocked-calls reaches every call site and kind of file of a node; takes BINARY
	$(call blocked-test,TestBlockedCallsReachEverySite)

blocked-test = go test -tags e2e -vet=off ./cmd/viewline/internal/chaos -run '^$(1)$$' -v -count 1 -timeout 0 -parallel 2 \
	-results $(RESULTS)/blocked-calls -binary $(abspath $(or $(BINARY),$(TOOLS)/viewline))

small-volumes: ## fill, restart and free volumes of 128 MiB and 1 GiB: half an hour, resumable; needs root and 12 GB of memory; takes CASES
	go test -tags e2e -vet=off ./cmd/viewline -run '^TestSmallVolumes$$/$(CASES)' -v -count 1 -timeout 0 -parallel 1 -volumes $(RESULTS)/volumes

full-cluster: ## three nodes with full volumes grow to six by plan --shards auto, on both backends: five minutes; needs root
	go test -tags e2e -vet=off ./cmd/viewline -run '^TestFullClusterGrows$$/$(CASES)' -v -count 1 -timeout 0 -volumes $(RESULTS)/volumes

sick-test = go test -tags e2e -vet=off ./cmd/viewline/internal/chaos -run '^$(1)$$/$(CASES)' -v -count 1 -timeout 0 \
	-parallel $(or $(PARALLEL),1) -results $(RESULTS)/sick -hold $(or $(HOLD),0) -binary $(abspath $(or $(BINARY),$(TOOLS)/viewline))

small-machines: $(if $(BINARY),,build) ## peak memory of nodes on 512 and 384 MiB: 45 minutes and 10 GB of disk, resumable; needs unshare; takes CASES, MEGABYTES, PARALLEL, BINARY
	go test -tags e2e -vet=off ./cmd/viewline -run '^TestSmallMachines$$/$(CASES)' -v -count 1 -timeout 0 -parallel $(or $(PARALLEL),1) \
		$(if $(MEGABYTES),-small-megabytes $(MEGABYTES)) -small-results $(RESULTS)/small-machines -small-binary $(abspath $(or $(BINARY),$(TOOLS)/viewline))

chaos-spill: build ## 20 minutes of faults and moves on each backend, with more data than memory; takes DURATION
	for backend in vr raft; do $(TOOLS)/viewline chaos --spill --moves --backend $$backend --duration $(or $(DURATION),20m) || exit; done

benchmarks: ## measure again and rewrite docs/results and the figures in the docs: about four hours, resumable; needs etcd, PostgreSQL and cgroups; ONLY=moves,tracing selects tables, PUBLISH="--help" lists flags
	go run ./bench/internal/publish $(if $(ONLY),--only $(ONLY) --publish) $(PUBLISH)

readme: ## regenerate the tables and plots of docs/measure/BENCHMARKS.md and README.md from docs/results
	go run ./bench/internal/publish --docs

bench: ## run only the short sweeps of `make benchmarks`, and publish nothing: half an hour, resumable
	go run ./bench/internal/publish --only shards,contention,backends,failure,regions,far $(PUBLISH)

bench-workloads: build ## verify SmallBank and TPC-C at full size on both backends, also with a killed primary; CASES="smallbank 1" omits 4 warehouses
	scripts/bench-workloads.sh $(TOOLS)/viewline $(CASES)

bench-clients: build ## verify one run of three clients with different clocks in network namespaces; needs root on Linux
	BENCH_TEST_VIEWLINE=$(TOOLS)/viewline go test -tags e2e -vet=off ./bench -run '^TestClientsInNamespaces$$' -v -count 1

bench-load: ## load 10^6 and 10^7 keys into one replica, and print the costs per key: ten minutes and 6 GiB; LOAD_KEYS sets the sizes
	for keys in $(or $(LOAD_KEYS),1000000 10000000); do go test ./shardserver -run '^$$' -bench '^BenchmarkLoad$$' -benchtime $${keys}x -timeout 1h || exit; done

bench-import: ## import 10^5 and 10^6 lines, and print the ratio to one caller's puts and the peak memory: a few minutes; IMPORT_LINES sets the sizes
	go test ./cmd/viewline/internal/dump -run '^$$' -bench '^BenchmarkImport$$' -benchtime 1x -timeout 1h -lines '$(or $(IMPORT_LINES),100000 1000000)'

bench-trace: ## print the CPU time of a commit with an unused tap and with a subscriber, as ratios to nodes without one: five minutes; TRACE_ROUNDS and TRACE_CALLERS set the size
	go test ./internal/server -run '^$$' -bench '^BenchmarkTrace$$' -benchtime $(or $(TRACE_ROUNDS),12)x -timeout 1h -callers $(or $(TRACE_CALLERS),64)

bench-histograms: ## print the CPU time of the latency histograms as a share of a commit's: 15 seconds
	go test -vet=off ./internal/server -run '^$$' -bench '^BenchmarkHistograms$$' -benchtime 3x

bench-scale: build ## measure costs on real nodes, simulate 3, 12 and 48 nodes, and rewrite docs/internals/SCALE-MODEL.md: five minutes, Linux; SCALE="--help" lists flags
	go run ./bench/internal/scale --viewline $(TOOLS)/viewline --commit $$(git describe --always --dirty --abbrev=8) $(SCALE)

bench-scale-out: ## compare six real nodes with three, each with a CPU quota: eight minutes; needs the right to create cgroups; takes CASES=vr/1, ROUNDS and QUOTA
	go test -vet=off -tags e2e ./cmd/viewline -run '^$$' -bench '^BenchmarkScaleOut$$/$(CASES)' -benchtime 1x -timeout 0 $(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(QUOTA),-quota $(QUOTA))

bench-aged: ## compare a cluster after eight minutes of puts with a fresh one, and print its memory: 35 minutes; needs Linux; takes CASES=vr/15s, ROUNDS and AGE
	go test -vet=off -tags e2e ./cmd/viewline -run '^$$' -bench '^BenchmarkAged$$/$(CASES)' -benchtime 1x -timeout 0 $(if $(ROUNDS),-rounds $(ROUNDS)) $(if $(AGE),-age $(AGE))

bench-random: ## compare the default mode with plain OCC on 200 random workloads in virtual time: five minutes; takes WORKLOADS and SEED
	VIEWLINE_WORKLOADS=$(or $(WORKLOADS),200) VIEWLINE_FIRST_WORKLOAD=$(SEED) go test -tags e2e ./bench/internal/scale -run '^TestRandomWorkloads$$' -v -timeout 1h

bench-moves: ## move slots between real processes, and print the commit rate that remains, the longest wait, the time and the memory: twelve minutes; needs Linux
	go test -tags e2e ./cmd/viewline -run '^$$' -bench '^BenchmarkMoves$$' -benchtime 1x -timeout 30m

bench-disk: ## measure shards with ten times their memory in data: 90 minutes and 15 GB of disk, resumable; needs Linux
	go run ./bench/internal/publish --only slow-disk,disk $(PUBLISH)

bench-shards: ## form a cluster of 64 and of 256 shards, add a node, and print both times on each backend: six minutes
	go test -tags e2e ./cmd/viewline -run '^$$' -bench '^BenchmarkManyShards$$' -benchtime 1x -timeout 1h

bench-peers: build ## compare with etcd in interleaved runs: half an hour; PEERS="--help" lists flags, PEERS="--rows put1" sets one
	cd bench/peers && go build -o $(TOOLS)/bench-peers ./etcd
	$(TOOLS)/bench-peers --viewline $(TOOLS)/viewline $(PEERS)

bench-postgres: build ## compare with replicated PostgreSQL in interleaved runs: half an hour; PEERS="--help" lists flags
	cd bench/peers && go test -tags e2e -run Postgres ./internal/compare && go build -o $(TOOLS)/bench-postgres ./postgres
	$(TOOLS)/bench-postgres --viewline $(TOOLS)/viewline $(PEERS)

bench-release: ## compare this tree with the latest release: about 15 minutes, resumable; ROWS=txn1,shards8 selects loads, RELEASE="c8f2caf8 6 --shards 2" sets the release, pairs and flags, NEW another commit or program, and NEW_ENV its environment
	scripts/bench-release.sh $(RELEASE)

bench-protocols: ## compare VR with Raft, one difference at a time, and rewrite docs/measure/VR-OR-RAFT.md: twelve minutes, resumable; PROTOCOLS="--help" lists flags
	cd bench/peers && go build -buildvcs=false -o $(TOOLS)/bench-protocols ./protocols
	$(TOOLS)/bench-protocols --commit $$(git describe --always --dirty --abbrev=8) $(PROTOCOLS)

bench-replication: ## compare the replication backends over the whole matrix: an hour, resumable
	scripts/bench-replication.sh

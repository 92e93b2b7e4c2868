# Every target is one command that can be typed by hand; `make help` lists them.
GOLANGCI_VERSION := v2.16.0
BUF_VERSION := 1.76.0
PROTOC_GEN_GO_VERSION := v1.36.12
PROTOC_GEN_GO_GRPC_VERSION := v1.6.2
TOOLS := $(CURDIR)/bin
GOLANGCI := $(TOOLS)/golangci-lint-$(GOLANGCI_VERSION)/golangci-lint
# With cgo, Pebble would compile a C library, and every program would need the external linker.
export CGO_ENABLED ?= 0
MUTANTS ?= $$(go run ./internal/testing/sized mutants || echo ./...)

# Some targets have the name of a directory.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' Makefile)

help: ## list the targets
	@sed -nE 's/^([a-z0-9-]+):.*## /\1\t/p' Makefile | expand -t 15

build: ## build the binary into ./bin
	go build -o $(TOOLS)/viewline ./cmd/viewline

$(GOLANGCI):
	GOBIN=$(@D) go install github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)
	ln -sf $@ $(TOOLS)/golangci-lint # a stable path for editors

fmt: $(GOLANGCI) ## format the Go and Python code; CHECK=1 only prints the differences
	scripts/fmt.sh $(GOLANGCI) $(if $(CHECK),--diff)

lint: $(GOLANGCI) ## run the linters and type checkers; ONLY selects go, python, javascript or shell
	GOLANGCI=$(GOLANGCI) scripts/lint.sh $(ONLY)

generate: ## regenerate the protobuf code; CHECK=1 fails unless it was current; needs npm
	test -x $(TOOLS)/protoc-gen-go || GOBIN=$(TOOLS) go install google.golang.org/protobuf/cmd/protoc-gen-go@$(PROTOC_GEN_GO_VERSION)
	test -x $(TOOLS)/protoc-gen-go-grpc || GOBIN=$(TOOLS) go install google.golang.org/grpc/cmd/protoc-gen-go-grpc@$(PROTOC_GEN_GO_GRPC_VERSION)
	test -x $(TOOLS)/node_modules/.bin/buf || npm install --silent --no-save --prefix $(TOOLS) @bufbuild/buf@$(BUF_VERSION)
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf lint
	PATH=$(TOOLS):$(TOOLS)/node_modules/.bin:$$PATH buf generate
	$(if $(CHECK),git diff --exit-code -- proto)

test-mutants = GOGC=400 go test -vet=off -overlay $(TOOLS)/mutants/overlay.json

mutants: ## check that a test detects each disabled safety rule; MUTANTS="./txn/history -v" selects, and CACHED=1 skips unchanged packages
	go run ./internal/testing/mutants $(TOOLS)/mutants
ifeq ($(origin MUTANTS)$(filter 1,$(CACHED)),file)
	: >$(TOOLS)/mutants/disabled
	VIEWLINE_TEST_DISABLED=$(TOOLS)/mutants/disabled $(test-mutants) -count=1 -timeout 60m $(MUTANTS)
	go test -count=1 ./internal/testing/mutants -run TestEveryRuleWasDisabled -disabled $(TOOLS)/mutants/disabled
else
	$(test-mutants) $(if $(filter 1,$(CACHED)),,-count=1) -timeout 60m $(MUTANTS)
endif

e2e: ## test with real processes, signals and sockets; ONLY selects packages
	scripts/e2e.sh $(ONLY)

race: ## run the tests of concurrent code under the race detector; ONLY=all runs all tests
	scripts/race.sh $(ONLY)

browser: build ## test the console in headless Chromium; needs chromium and npm
	scripts/browser.sh --test --test-reporter=spec cmd/viewline/internal/console/browser/console.test.mjs

screenshot: build ## regenerate docs/images/console*.png; needs chromium, npm and the font Inter
	scripts/browser.sh cmd/viewline/internal/console/browser/screenshot.mjs docs/images

python: build ## install and test the Python client; needs micromamba, or Python 3.10 or later with venv
	VIEWLINE_TEST_BINARY=$(TOOLS)/viewline scripts/python.sh

search: ## run each search with new seeds; takes FOR=5m and SEED; ONLY selects searches, and ONLY=--help lists them
	scripts/search.sh $(ONLY)

long: ## run the long test ONLY, with FLAGS; ONLY=--help lists them
	scripts/long.sh $(ONLY) $(FLAGS)

release: ## build archives, Debian packages, images and checksums into ./dist; PLATFORMS=linux/amd64 selects some
	rm -rf dist
	go run -C packaging . $(if $(PLATFORMS),--platforms $(PLATFORMS)) $(if $(MAINTAINER),--maintainer "$(MAINTAINER)")

release-test: ## install and run the archive, the package and the image in ./dist; needs root, mmdebstrap, umoci and jq
	scripts/release-test.sh dist $(or $(FORMATS),archive deb image)

compare: ## compare with another build or system in interleaved runs; FLAGS=--help lists the flags
	go run -C bench/peers ./compare $(FLAGS)

bench-release: ## compare this tree with the latest release, or with the commit OLD; takes FLAGS
	go run -C bench/peers ./compare $(if $(OLD),--with $(OLD)) $(FLAGS)

benchmarks: ## measure again, and rewrite docs/results and the figures in the docs; ONLY selects tables
	go run -C bench/peers ./publish $(if $(ONLY),--only $(ONLY) --publish) $(FLAGS)

readme: ## regenerate the tables and plots of the docs from docs/results
	go run -C bench/peers ./publish --docs

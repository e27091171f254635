# ctl: build, test, run. `make help` lists the targets.
#
# Everything works from a fresh clone with Go, git and (on Debian, as root or
# with the packages already there) the few tools test-deps installs.

GO        ?= go
BIN       ?= bin
PREFIX    ?= /usr/local
PKG       := github.com/ctl-sh/ctl
VERSION   ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
COMMIT    ?= $(shell git rev-parse HEAD 2>/dev/null)
DATE      ?= $(shell git log -1 --format=%cI 2>/dev/null)
LDFLAGS   := -s -w -X $(PKG)/internal/util/buildinfo.Version=$(VERSION) \
             -X $(PKG)/internal/util/buildinfo.Commit=$(COMMIT) -X $(PKG)/internal/util/buildinfo.Date=$(DATE)

# Releases have no build tags. TAGS=failpoint builds in the failpoints of internal/util/failpoint.
TAGS      :=

# Tests and generators are compiled with the settings of the program, so that each package is compiled once. With
# two sets of them, a fresh machine needs four minutes more.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

GOLANGCI_LINT := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GORELEASER    := github.com/goreleaser/goreleaser/v2@v2.16.0
# Debian's package works, too. Where there is none, the first run compiles Hugo.
HUGO           = $(shell command -v hugo || echo '$(GO) run github.com/gohugoio/hugo@v0.162.1')

# Packages whose tests start real processes always run: go does not know that they
# depend on the program they build. What one of them has built the others take over.
# They wait half of the time, so two run at once. CROWDED_PKG starts so many agents
# that it needs two cores for itself; it runs first, and builds the program.
CROWDED_PKG  := ./internal/test/e2e/outage
PROCESS_PKGS := ./internal/test/e2e/... ./internal/test/chaos/... ./internal/test/compat/... ./internal/test/bench/... ./internal/test/simulation/cmd
# Packages whose tests also run under the race detector in `make test`.
RACE_PKGS    := ./internal/server/stream/... ./internal/tui/... \
                ./internal/cluster/gossip/... ./internal/config/joinspec/... ./internal/agent/agentapi ./internal/server/backup ./internal/agent/checks ./internal/cli/cmd/doctor \
                ./internal/util/watchable/... ./internal/util/lifecycle/... ./internal/util/logging/... ./internal/state/store/... \
                ./internal/state/query/... ./internal/server/fsm/... ./internal/cluster/consensus/... ./internal/agent/local/journal/... ./internal/agent/local/... ./internal/cluster/rpc/... ./internal/agent/remoteops ./internal/server/replication ./internal/httpapi/... ./internal/state/ca/... ./internal/agent/leafcert/... ./internal/api/client ./internal/api/mirror ./internal/cli/manifest ./internal/state/peering/... ./internal/mesh/xds/... ./internal/util/alpn \
                ./internal/pki/tlsconf/... ./internal/agent/cache/... ./internal/state/catalog/... ./internal/state/coordinate/... ./internal/state/lineage/... ./internal/httpapi/forward ./internal/agent/antientropy ./internal/cli/cmd/lock/... ./internal/util/iostreams ./internal/cli ./internal/cli/agentconn ./internal/cli/cmd/debug ./internal/cli/cmd/services/... ./internal/cli/cmd/wait/...

CYCLES   ?= 200
CHAOS    ?=
SCHEDULES ?= 100
SIMULATE ?=
LONG     ?=
BENCH    ?= all
PEERS    ?=
BROWSER  ?=
TUI      ?=
FUZZTIME ?= 1m
PUSH     ?=
FUZZ     ?=

.DEFAULT_GOAL := help
.PHONY: help run build install image test test-deps vet unit race race-build process browser check-generated lint fmt generate docs site check bench bench-tui demo chaos simulate long fuzz release-check snapshot clean

help: ## Show this list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## Build the program, bin/ctl
	CGO_ENABLED=0 $(GO) build -trimpath $(if $(TAGS),-tags '$(TAGS)') -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/ctl

# The program writes its completion scripts, so only the man pages need Go.
install: ROOT = $(DESTDIR)$(PREFIX)
install: build ## Build and install ctl, its man pages and completions in /usr/local, or elsewhere: make install PREFIX=$HOME/.local
	install -d "$(ROOT)/bin" "$(ROOT)/share/bash-completion/completions" "$(ROOT)/share/zsh/site-functions" "$(ROOT)/share/fish/vendor_completions.d"
	install -m 755 $(BIN)/ctl "$(ROOT)/bin/ctl"
	$(BIN)/ctl completion bash >"$(ROOT)/share/bash-completion/completions/ctl"
	$(BIN)/ctl completion zsh >"$(ROOT)/share/zsh/site-functions/_ctl"
	$(BIN)/ctl completion fish >"$(ROOT)/share/fish/vendor_completions.d/ctl.fish"
	$(GO) run ./scripts/gen/cli -man "$(ROOT)/share/man/man1"

image: ## Build the container image, and load it into Docker if that runs: make image PUSH=registry.example.com/ctl:1.0.0
	for arch in amd64 arm64; do \
	  GOOS=linux GOARCH=$$arch $(MAKE) --no-print-directory build BIN=build/image/$$arch && \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$$arch $(GO) build -trimpath -ldflags '-s -w' -o build/image/$$arch/ ./cmd/entrypoint || exit; \
	done
	$(GO) run -C scripts/tools ./image -programs=../../build/image -out=../../build -version='$(VERSION)' -commit='$(COMMIT)' -date='$(DATE)' -push='$(PUSH)'
	! docker info >/dev/null 2>&1 || docker load -i build/ctl-image-$$($(GO) env GOARCH).tar

# The shell of these two ends without an error after Ctrl-C, whatever the program's exit code is.
run: build ## Build ctl and start one server for development, with its data in memory
	@trap 'exit 0' INT; $(BIN)/ctl agent -dev -log-level=info

demo: build ## Build ctl and start a cluster with broken services, to try the dashboard and the commands
	@trap 'exit 0' INT; CTL=$(BIN)/ctl ./scripts/demo.sh

test: ## Run all tests and checks that a change must pass
	MAKE=$(MAKE) ./scripts/test.sh

test-deps: ## Install the programs that the tests need (on Debian as root; elsewhere list the missing ones)
	./scripts/test-deps.sh

# Only package failpoint has other sources with its tag, and the tests need not be
# vetted twice.
vet: ## Run go vet, also with failpoints
	$(GO) vet ./...
	$(GO) vet -tags failpoint ./internal/util/failpoint

unit: ## Run the tests that start no processes
	$(GO) test -vet=off $$($(GO) list ./... | ./scripts/except.sh $(PROCESS_PKGS))
	$(GO) test -C scripts/tools ./...

race: ## Run the tests of concurrent packages with the race detector
	CGO_ENABLED=1 $(GO) test -vet=off -race $(RACE_PKGS)

# Compiles the packages of make race and their imports, without running anything.
race-build:
	CGO_ENABLED=1 $(GO) list -race -test -export -deps $(RACE_PKGS) >/dev/null

process: ## Run the tests that start real agents
	programs=$$(mktemp -d) && trap 'rm -rf "$$programs"' EXIT INT TERM && \
	export CTL_TEST_PROGRAMS=$$programs CTL_TEST_RECORDS=$$programs && \
	$(GO) test -vet=off -count=1 $(CROWDED_PKG) && \
	$(GO) test -vet=off -p 2 -count=1 -timeout 15m $$($(GO) list $(PROCESS_PKGS) | ./scripts/except.sh $(CROWDED_PKG)) && \
	./scripts/records.sh $$programs/agents

browser: ## Test the web UI and the documentation site in Chromium: make browser BROWSER='screen nodes'
	$(if $(NAMES),@:,./scripts/browser.sh types && ./scripts/browser.sh tests $(BROWSER))

check-generated: ## Check that generated files are up to date
	./scripts/check-generated.sh

lint: ## Run golangci-lint (slow the first time, because it is compiled)
	$(GO) run $(GOLANGCI_LINT) run ./...

fmt: ## Format all Go files
	gofmt -w $$(git ls-files -co --exclude-standard '*.go')

generate: ## Update all generated files
	$(GO) generate ./...

docs: generate build ## Update the generated reference pages and the pictures of the dashboard and the web UI
	$(GO) test ./internal/test/e2e -run TestScripts/dashboard -count=1 -pictures
	$(BIN)/ctl demo $(GO) run ./scripts/gen/screenshots -ctl $(BIN)/ctl docs/images
	$(BIN)/ctl demo env CTL=$(BIN)/ctl ./scripts/browser.sh pictures docs/images

scripts/tools/site/node_modules/.package-lock.json: scripts/tools/site/package-lock.json
	npm --prefix scripts/tools/site ci --ignore-scripts --no-audit --no-fund --loglevel=error

site: scripts/tools/site/node_modules/.package-lock.json ## Write the documentation with a search into build/site: open build/site/index.html
	rm -rf build/site
	$(HUGO) --quiet --noBuildLock --config scripts/tools/site/hugo.yaml

check: lint test release-check ## Run make test, make lint and make release-check

chaos: ## Test three servers under faults: make chaos CYCLES=200 CHAOS='-seed 1'
	$(GO) run ./internal/test/chaos/cmd -cycles $(CYCLES) $(CHAOS)

simulate: ## Test random schedules in one process with fake time: make simulate SCHEDULES=900 SIMULATE='-seed 1'
	$(GO) run ./internal/test/simulation/cmd -schedules $(SCHEDULES) $(SIMULATE)

bench: ## Measure the program, also beside others: make bench BENCH='kv health dns' PEERS='consul=PROGRAM etcd=PROGRAM before=PROGRAM'
	$(GO) run ./internal/test/bench/cmd -peers '$(PEERS)' $(BENCH)

# The name of the run is a goal for make, too, with nothing to do.
NAMES := $(if $(filter long,$(MAKECMDGOALS)),$(filter-out long,$(MAKECMDGOALS)))
long: ## Run a long test: make long schedules (or locks, handovers, simulation, recovery, chaos, datacenters, powercuts, upgrade, outage, snapshots, mesh, fleet, growth, calm, states, keys, rights, permissions, intentions, patroni, containers, packages, migrate, browser, proxy, denial, grpc, conformance) LONG='-seed 1'
	GO=$(GO) ./scripts/long.sh $(NAMES) $(LONG)
$(filter-out chaos browser,$(NAMES)): ; @:
$(filter chaos,$(NAMES)): GO := @:

fuzz: ## Run the fuzz tests, each for FUZZTIME: make fuzz FUZZTIME=5m FUZZ='FuzzAnswer FuzzFilter'
	GO=$(GO) FUZZTIME=$(FUZZTIME) ./scripts/fuzz.sh $(FUZZ)
bench-tui: ## Measure the dashboard: make bench-tui TUI='-no-stream'
	$(GO) run ./internal/test/bench/tui $(TUI)
	$(GO) run

release-check: ## Check goreleaser.yaml
	$(GO) run $(GORELEASER) check

snapshot: ## Build all files of a release into dist/, without publishing them
	$(GO) run $(GORELEASER) release --snapshot --clean

clean: ## Remove all built files
	rm -rf $(BIN) build dist coverage.out

# ctl: build, test, run. `make help` lists the common targets, whose comments have two #.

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
# RACE=1 builds ctl with the race detector, also for tests, which then fail if an agent reports a data race.
RACE      ?=

# Tests and generators are compiled with the settings of the binary, so that each package is compiled once. With
# two sets of them, a fresh host needs four minutes more.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

GOLANGCI_LINT := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GORELEASER    := github.com/goreleaser/goreleaser/v2@v2.16.0
# Debian's package works, too. Where there is none, the first run compiles Hugo.
HUGO           = $(shell command -v hugo || echo '$(GO) run github.com/gohugoio/hugo@v0.162.1')

LONG     ?=
BENCH    ?= all
PEERS    ?=
BROWSER  ?=
FUZZTIME ?= 1m
PUSH     ?=
FUZZ     ?=

.DEFAULT_GOAL := help
.PHONY: help build run demo install test test-integration race lint fmt generate long unit browser test-deps \
        check-generated precompile fuzz bench image docs site release-check snapshot clean

help: # Show this list
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## Build the program, bin/ctl
	CGO_ENABLED=$(if $(RACE),1,0) $(GO) build -trimpath $(if $(RACE),-race) $(if $(TAGS),-tags '$(TAGS)') -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/ctl

# The binary generates its completion scripts, so only the man pages need Go.
install: ROOT = $(DESTDIR)$(PREFIX)
install: build ## Install ctl with man pages and completions: make install PREFIX=$HOME/.local
	install -d "$(ROOT)/bin" "$(ROOT)/share/bash-completion/completions" "$(ROOT)/share/zsh/site-functions" "$(ROOT)/share/fish/vendor_completions.d"
	install -m 755 $(BIN)/ctl "$(ROOT)/bin/ctl"
	$(BIN)/ctl completion bash >"$(ROOT)/share/bash-completion/completions/ctl"
	$(BIN)/ctl completion zsh >"$(ROOT)/share/zsh/site-functions/_ctl"
	$(BIN)/ctl completion fish >"$(ROOT)/share/fish/vendor_completions.d/ctl.fish"
	$(GO) run ./scripts/gen/cli -man "$(ROOT)/share/man/man1"

image: # Build the container image, and load it into Docker if that runs: make image PUSH=registry.example.com/ctl:1.0.0
	for arch in amd64 arm64; do \
	  GOOS=linux GOARCH=$$arch $(MAKE) --no-print-directory build BIN=build/image/$$arch && \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$$arch $(GO) build -trimpath -ldflags '-s -w' -o build/image/$$arch/ ./cmd/entrypoint || exit; \
	done
	$(GO) run -C scripts/tools ./image -programs=../../build/image -out=../../build -version='$(VERSION)' -commit='$(COMMIT)' -date='$(DATE)' -push='$(PUSH)'
	! docker info >/dev/null 2>&1 || docker load -i build/ctl-image-$$($(GO) env GOARCH).tar

# The shell of these two exits with 0 after Ctrl-C, regardless of the binary's exit code.
run: build ## Build ctl and start one server for development, with its data in memory
	@trap 'exit 0' INT; $(BIN)/ctl agent -dev -log-level=info

demo: build ## Build ctl and start a cluster with broken services, to try the dashboard and the commands
	@trap 'exit 0' INT; CTL=$(BIN)/ctl ./scripts/demo.sh

test: ## Run the tests that need only Go, including those with real agents; with RACE=1 these detect data races
	@GO=$(GO) ./scripts/test.sh unit agents left

test-integration: test-deps ## Run the tests that need root, other programs or a browser; on Debian, install them first
	@GO=$(GO) ./scripts/test.sh integration
	@$(MAKE) --no-print-directory browser

race: ## Run the tests that start no agents with the race detector
	@GO=$(GO) ./scripts/test.sh race

lint: check-generated ## Run golangci-lint, and look for stale generated files and uncalled functions
	$(GO) run $(GOLANGCI_LINT) run ./...
	$(GO) test -vet=off -count=1 -run '^TestEveryFunctionIsCalled$$' ./internal/test/arch

unit: # The first half of make test: the tests that start no agents
	@GO=$(GO) ./scripts/test.sh unit

browser: # Test the web UI and the documentation site in Chromium: make browser BROWSER='screen nodes'
	$(if $(NAMES),@:,./scripts/browser.sh types && ./scripts/browser.sh tests $(BROWSER))

test-deps: # Install the programs that integration tests need (on Debian as root; elsewhere list the missing ones)
	./scripts/test-deps.sh

check-generated:
	./scripts/check-generated.sh

precompile: # Compile what make lint and make race need, without running it
	$(GO) run $(GOLANGCI_LINT) version
	GO=$(GO) ./scripts/test.sh race-build

fmt: ## Format all Go files
	gofmt -w $$(git ls-files -co --exclude-standard '*.go')

generate: ## Update all generated files
	$(GO) generate ./...

docs: generate build # Update the generated reference pages and the screenshots of the dashboard and the web UI
	$(GO) test ./internal/test/e2e -run TestIntegrationScripts/dashboard -count=1 -pictures
	$(BIN)/ctl demo $(GO) run ./scripts/gen/screenshots -ctl $(BIN)/ctl docs/images
	$(BIN)/ctl demo env CTL=$(BIN)/ctl ./scripts/browser.sh screenshots docs/images

scripts/tools/site/node_modules/.package-lock.json: scripts/tools/site/package-lock.json
	npm --prefix scripts/tools/site ci --ignore-scripts --no-audit --no-fund --loglevel=error

site: scripts/tools/site/node_modules/.package-lock.json # Write the documentation with a search into build/site: open build/site/index.html
	rm -rf build/site
	$(HUGO) --quiet --noBuildLock --config scripts/tools/site/hugo.yaml

bench: # Measure the program, also beside others: make bench BENCH='kv health dns' PEERS='consul=PROGRAM etcd=PROGRAM before=PROGRAM'
	$(GO) run ./internal/test/bench/cmd $(BENCH) $(if $(PEERS),-peers '$(PEERS)')

# The name of the run is a goal for make, too, with nothing to do.
NAMES := $(if $(filter long,$(MAKECMDGOALS)),$(filter-out long,$(MAKECMDGOALS)))
long: ## List the long tests, or run one: make long chaos LONG='-seed 1'
	@GO=$(GO) ./scripts/long.sh $(NAMES) $(LONG)
$(filter-out browser,$(NAMES)): ; @:

fuzz: # Run the fuzz tests, each for FUZZTIME: make fuzz FUZZTIME=5m FUZZ='FuzzAnswer FuzzFilter'
	GO=$(GO) FUZZTIME=$(FUZZTIME) ./scripts/fuzz.sh $(FUZZ)

release-check: # Check goreleaser.yaml
	$(GO) run $(GORELEASER) check

snapshot: # Build all files of a release into dist/, without publishing them
	$(GO) run $(GORELEASER) release --snapshot --clean

clean: # Remove all built files
	rm -rf $(BIN) build dist coverage.out

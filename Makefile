# ctl: build, test, run. `make help` lists the common targets (those with a ## comment).

GO        ?= go
BIN       ?= bin
PREFIX    ?= /usr/local
PKG       := github.com/ctl-sh/ctl
VERSION   ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
COMMIT    ?= $(shell git rev-parse HEAD 2>/dev/null)
DATE      ?= $(shell git log -1 --format=%cI 2>/dev/null)
LDFLAGS   := -s -w -X $(PKG)/internal/util/buildinfo.Version=$(VERSION) \
             -X $(PKG)/internal/util/buildinfo.Commit=$(COMMIT) -X $(PKG)/internal/util/buildinfo.Date=$(DATE)

# Releases use no build tags. Set TAGS=failpoint to compile in the failpoints from internal/util/failpoint.
TAGS      :=
# Set RACE=1 to build ctl with the race detector. Tests then fail if an agent reports a data race.
RACE      ?=

# Tests and generators use the same build settings as the binary, so that each package is compiled only once.
# This saves four minutes with a cold build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(filter-out -trimpath,$(shell $(GO) env GOFLAGS)) -trimpath

GOLANGCI_LINT := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
GORELEASER    := github.com/goreleaser/goreleaser/v2@v2.16.0
# Use an installed Hugo (such as the Debian package) if available. Otherwise the first run compiles it.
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

build: ## Build bin/ctl
	CGO_ENABLED=$(if $(RACE),1,0) $(GO) build -trimpath $(if $(RACE),-race) $(if $(TAGS),-tags '$(TAGS)') -ldflags '$(LDFLAGS)' -o $(BIN)/ ./cmd/ctl

# The binary generates its own completion scripts, so only the man pages need Go.
install: ROOT = $(DESTDIR)$(PREFIX)
install: build ## Install ctl with man pages and shell completions: make install PREFIX=$HOME/.local
	install -d "$(ROOT)/bin" "$(ROOT)/share/bash-completion/completions" "$(ROOT)/share/zsh/site-functions" "$(ROOT)/share/fish/vendor_completions.d"
	install -m 755 $(BIN)/ctl "$(ROOT)/bin/ctl"
	$(BIN)/ctl completion bash >"$(ROOT)/share/bash-completion/completions/ctl"
	$(BIN)/ctl completion zsh >"$(ROOT)/share/zsh/site-functions/_ctl"
	$(BIN)/ctl completion fish >"$(ROOT)/share/fish/vendor_completions.d/ctl.fish"
	$(GO) run ./scripts/gen/cli -man "$(ROOT)/share/man/man1"

image: # Build the container image and load it into Docker, if running: make image PUSH=registry.example.com/ctl:1.0.0
	for arch in amd64 arm64; do \
	  GOOS=linux GOARCH=$$arch $(MAKE) --no-print-directory build BIN=build/image/$$arch && \
	  CGO_ENABLED=0 GOOS=linux GOARCH=$$arch $(GO) build -trimpath -ldflags '-s -w' -o build/image/$$arch/ ./cmd/entrypoint || exit; \
	done
	$(GO) run -C scripts/tools ./image -programs=../../build/image -out=../../build -version='$(VERSION)' -commit='$(COMMIT)' -date='$(DATE)' -push='$(PUSH)'
	! docker info >/dev/null 2>&1 || docker load -i build/ctl-image-$$($(GO) env GOARCH).tar

# These two targets exit with code 0 on Ctrl-C, regardless of the binary's exit code.
run: build ## Build ctl and start a single in-memory development server
	@trap 'exit 0' INT; $(BIN)/ctl agent -dev

demo: build ## Build ctl and start a demo cluster with some failing services to explore
	@trap 'exit 0' INT; CTL=$(BIN)/ctl ./scripts/demo.sh

test: ## Run the unit and end-to-end tests (requires only Go; set RACE=1 to detect data races)
	@GO=$(GO) ./scripts/test.sh unit agents left

test-integration: test-deps ## Run the tests that require root, external tools or a browser (installs dependencies on Debian)
	@GO=$(GO) ./scripts/test.sh integration
	@$(MAKE) --no-print-directory browser

race: ## Run the unit tests with the race detector
	@GO=$(GO) ./scripts/test.sh race

lint: check-generated ## Run golangci-lint and check for stale generated files and unused functions
	$(GO) run $(GOLANGCI_LINT) run ./...
	$(GO) test -vet=off -count=1 -run '^TestEveryFunctionIsCalled$$' ./internal/test/arch

unit: # Run only the unit tests (those that do not start agents)
	@GO=$(GO) ./scripts/test.sh unit

browser: # Test the web UI and the documentation site in Chromium: make browser BROWSER='screen nodes'
	$(if $(NAMES),@:,./scripts/browser.sh types && ./scripts/browser.sh tests $(BROWSER))

test-deps: # Install the integration test dependencies (as root on Debian; otherwise list what is missing)
	./scripts/test-deps.sh

check-generated:
	./scripts/check-generated.sh

precompile: # Warm the build cache for make lint and make race
	$(GO) run $(GOLANGCI_LINT) version
	GO=$(GO) ./scripts/test.sh race-build

fmt: ## Format all Go files
	gofmt -w $$(git ls-files -co --exclude-standard '*.go')

generate: ## Update all generated files
	$(GO) generate ./...

docs: generate build # Update the generated reference pages and the dashboard and web UI screenshots
	$(GO) test ./internal/test/e2e -run TestIntegrationScripts/dashboard -count=1 -pictures
	$(BIN)/ctl demo $(GO) run ./scripts/gen/screenshots -ctl $(BIN)/ctl docs/images
	$(BIN)/ctl demo env CTL=$(BIN)/ctl ./scripts/browser.sh screenshots docs/images

scripts/tools/site/node_modules/.package-lock.json: scripts/tools/site/package-lock.json
	npm --prefix scripts/tools/site ci --ignore-scripts --no-audit --no-fund --loglevel=error

site: scripts/tools/site/node_modules/.package-lock.json # Build the searchable documentation site at build/site/index.html
	rm -rf build/site
	$(HUGO) --quiet --noBuildLock --config scripts/tools/site/hugo.yaml

bench: # Run benchmarks, optionally against other binaries: make bench BENCH='kv health dns' PEERS='consul=PATH etcd=PATH before=PATH'
	$(GO) run ./internal/test/bench/cmd $(BENCH) $(if $(PEERS),-peers '$(PEERS)')

# make also treats the test name as a target, so define it as a no-op.
NAMES := $(if $(filter long,$(MAKECMDGOALS)),$(filter-out long,$(MAKECMDGOALS)))
long: ## List the long-running tests, or run one: make long chaos LONG='-seed 1'
	@GO=$(GO) ./scripts/long.sh $(NAMES) $(LONG) $(if $(PEERS),-peers '$(PEERS)')
$(filter-out browser,$(NAMES)): ; @:

fuzz: # Run the fuzz tests, each for FUZZTIME: make fuzz FUZZTIME=5m FUZZ='FuzzAnswer FuzzFilter'
	GO=$(GO) FUZZTIME=$(FUZZTIME) ./scripts/fuzz.sh $(FUZZ)

release-check: # Check goreleaser.yaml
	$(GO) run $(GORELEASER) check

snapshot: # Build the release artifacts in dist/ without publishing them
	$(GO) run $(GORELEASER) release --snapshot --clean

clean: # Remove all build output
	rm -rf $(BIN) build dist coverage.out

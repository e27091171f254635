#!/usr/bin/env bash
# usage: scripts/test.sh SUITE...      runs Go test suites, stopping at the first failure. Run it through make, which sets the build flags.
#   unit          packages that do not start agents
#   agents        packages that start agents (those in internal/test that import agentproc)
#   integration   tests named TestIntegration*, which the other suites skip (see internal/test/testenv)
#   race          unit with the race detector; race-build only compiles it
#   left          lists the integration tests
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go}
module=$("$go" list -m)

# TestEveryFunctionIsCalled compiles the whole binary again, so make lint runs it.
skip='-skip=^TestIntegration|^TestEveryFunctionIsCalled$'
# This package starts so many agents that it needs two cores for itself.
crowded=$module/internal/test/e2e/outage

# packages with|without prints the packages with tests that start agents, or the others.
packages() {
  "$go" list -test -f '{{if not .ForTest}}{{.ImportPath}} {{.Deps}}{{end}}' ./... | awk -v want="$1" '
    sub(/\.test$/, "", $1) && ($1 ~ /\/internal\/test\// && /\/agentproc[] ]/ ? "with" : "without") == want { print $1 }'
}

# integration_tests prints the directory of each integration test.
integration_tests() {
  grep -r --include='*_test.go' '^func TestIntegration' cmd internal scripts/gen | sed 's|/[^/]*_test\.go:.*||' | sort
}

# run_with_agents FLAG PACKAGE... always runs the tests, because go does not know that they depend on the binary they
# build. The packages share that binary. They spend half their time waiting, so two run at once.
run_with_agents() (
  flag=$1
  shift
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  export CTL_TEST_PROGRAMS=$dir CTL_TEST_RECORDS=$dir GORACE="log_path=$dir/race atexit_sleep_ms=0"
  touch "$dir/agents"
  status=0 rest=()
  for p; do
    case $p in
      "$crowded") "$go" test -vet=off -count=1 "$flag" "$p" || status=1 ;;
      # Limits on size and speed do not hold with the race detector, and the image has no C library for it.
      */internal/test/bench* | */container) [ -n "${RACE:-}" ] || rest+=("$p") ;;
      *) rest+=("$p") ;;
    esac
  done
  "$go" test -vet=off -count=1 -p 2 -timeout 30m "$flag" "${rest[@]}" || status=1
  ./scripts/records.sh "$dir/agents" || status=1
  for report in "$dir"/race.*; do
    [ ! -e "$report" ] || { cat "$report"; status=1; }
  done
  exit $status
)

# shellcheck disable=SC2086 # a list of packages is several words
for suite; do
  case $suite in
    unit)
      list=$(packages without)
      "$go" test -vet=off "$skip" $list
      "$go" test -C scripts/tools ./...
      ;;
    agents)
      list=$(packages with)
      run_with_agents "$skip" $list
      ;;
    integration)
      [ "$(id -u)" = 0 ] || echo "Skipping the tests that require root." >&2
      list=$(integration_tests | uniq | sed "s|^|$module/|")
      run_with_agents -run=^TestIntegration $list
      ;;
    race)
      list=$(packages without)
      CGO_ENABLED=1 "$go" test -vet=off -race -timeout 30m "$skip" $list
      ;;
    race-build)
      list=$(packages without)
      CGO_ENABLED=1 "$go" list -race -test -export -deps $list >/dev/null
      ;;
    left)
      printf '\nNot run (use make test-integration): the web UI browser tests and %d tests that require root or external tools:\n' \
        "$(integration_tests | wc -l)"
      integration_tests | uniq -c
      ;;
    *)
      echo "unknown suite $suite" >&2
      exit 2
      ;;
  esac
done

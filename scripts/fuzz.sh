#!/usr/bin/env bash
# usage: scripts/fuzz.sh [NAME...]      runs the named fuzz tests (default: all) sequentially.
# FUZZTIME is the duration of each test (default 1m) or an execution count, such as 100000x. Failing inputs are
# saved in the package's testdata/fuzz directory as regression tests. The exit code is 1 if any input fails.
set -uo pipefail
cd "$(dirname "$0")/.." || exit
go=${GO:-go}
total=0 failed=0
while IFS=: read -r file _ line; do
  target=${line#func } target=${target%%(*}
  [ $# -eq 0 ] || [[ " $* " == *" $target "* ]] || continue
  log=$(mktemp)
  "$go" test "./$(dirname "$file")" -run '^$' -fuzz "^$target\$" -fuzztime "${FUZZTIME:-1m}" >"$log" 2>&1 || failed=1
  execs=$(grep -o 'execs: [0-9]*' "$log" | tail -1 | cut -d' ' -f2)
  total=$((total + ${execs:-0}))
  printf '%-55s %s\n' "$(dirname "$file") $target" "${execs:-0} executions"
  grep -vE '^fuzz: elapsed|^PASS|^ok ' "$log"
  rm -f "$log"
done < <(grep -rn --include='*_test.go' '^func Fuzz' internal cmd)
echo "$total executions"
exit $failed

#!/usr/bin/env bash
# usage: scripts/test.sh      runs the parts of `make test` until one fails, and prints the seconds of each.
set -euo pipefail
cd "$(dirname "$0")/.."
make=("${MAKE:-make}" --no-print-directory)
summary=
part() {
  local began=$SECONDS result=ok
  "${make[@]}" "$1" || result=FAIL
  printf -v summary '%s%-4s %-16s %5d s\n' "$summary" "$result" "$1" $((SECONDS - began))
  [ "$result" = ok ]
}
trap 'wait; printf "\n%s%-21s %5d s\n" "$summary" "     all" "$SECONDS"' EXIT

part test-deps
part vet
part check-generated
part unit
# The tests with processes wait most of the time. A compiler of the lowest priority uses that time without delaying them.
# If it fails, the part "race" reports why.
nice -n 19 "${make[@]}" race-build >/dev/null 2>&1 &
part process
wait
part race
part browser

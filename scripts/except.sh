#!/usr/bin/env bash
# usage: go list ./... | scripts/except.sh PATTERN...
# Prints the packages that match no pattern such as ./dir/....
set -euo pipefail
expr=
for p in "$@"; do
  p=${p#.}; p=${p%/...}
  expr="$expr${expr:+|}$p(/|\$)"
done
grep -vE -- "$expr"

#!/usr/bin/env bash
# usage: scripts/growth.sh [FLAG...]      measures how performance scales with state size and writes charts to docs/images.
# It accepts the same flags as `make bench`. It requires jq and gnuplot, and installs them when run as root on Debian.
set -euo pipefail
cd "$(dirname "$0")/.."
./scripts/test-deps.sh gnuplot-nox jq
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"${GO:-go}" run ./internal/test/bench/cmd -json "$work/results.json" -trials 3 "$@" growth

for objects in keys services; do
  # One line for each size: the size, then read, write, list, snapshot, restart and memory, in the order of the scenario.
  jq -r --arg objects "$objects" '
    def median: sort | .[(length - 1) / 2 | floor];
    def value: if .clients then .cpu_per_op_ns / 1e3 elif .times_ns then (.times_ns | median) / 1e6 else .bytes / 1048576 end;
    map(select(.scenario | endswith($objects))) | group_by(.size)[] | [.[0].size] + map(value) | @tsv
  ' "$work/results.json" >"$work/$objects"
  # The charts have an opaque background, so that they are readable on dark pages.
  gnuplot <<PLOT
set terminal svg size 960,560 dynamic font "sans-serif,13" background "white"
set output "docs/images/growth-$objects.svg"
set multiplot layout 2,3
set logscale xy
set format x "%.0s%c"
set xlabel "$objects"
set grid
unset key
array titles[6] = ["CPU time per read (µs)", "CPU time per write (µs)", "Full list (ms)", "Snapshot (ms)", "Restart after a crash (ms)", "Resident memory (MiB)"]
do for [i = 1:6] {
  set title titles[i]
  plot "$work/$objects" using 1:(column(i + 1)) with linespoints linewidth 2 pointtype 7 pointsize 0.6 linecolor "#0969da" notitle
}
PLOT
done

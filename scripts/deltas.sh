#!/usr/bin/env bash
# usage: scripts/deltas.sh [FLAG...]      measures the cost of a change to a watched service and writes a chart to docs/images.
# It accepts the same flags as `make bench`. It requires jq and gnuplot, and installs them when run as root on Debian.
set -euo pipefail
cd "$(dirname "$0")/.."
./scripts/test-deps.sh gnuplot-nox jq
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
"${GO:-go}" run ./internal/test/bench/cmd -json "$work/results.json" "$@" deltas

# One block for each catalog: its size, then a line for each service with its size, CPU time and bytes.
jq -r '
  group_by(.scenario) | sort_by(.[0].scenario | length)[]
  | (.[0].scenario | ltrimstr("deltas: ") | "\"\(.)\" \"\(.)\" \"\(.)\""),
    (group_by(.size)[] | [.[0].size, .[0].times_ns[0] / 1e3, .[1].bytes] | @tsv), "\n"
' "$work/results.json" >"$work/data"
gnuplot <<PLOT
set terminal svg size 960,380 dynamic font "sans-serif,13" background "white"
set output "docs/images/deltas.svg"
set multiplot layout 1,2
set logscale x
set xrange [10:4000]
set xtics (20, 200, 2000)
set xlabel "instances in the service"
set yrange [0:*]
set offsets 0, 0, graph 0.15, 0
set grid
set key bottom right
array titles[2] = ["Server CPU time per change, with the write (µs)", "Bytes sent to the agent per change"]
do for [i = 1:2] {
  set title titles[i]
  plot for [c = 0:2] "$work/data" index c using 1:(column(i + 1)) with linespoints linewidth 2 pointtype 5 + 2 * c title columnheader(1)
}
PLOT

#!/usr/bin/env bash
# usage: scripts/long.sh NAME [OPTION...]      runs a long test, with the options of its command.
# The exit code is 0 if the test passes. Without a name, the script lists the tests.
set -euo pipefail
cd "$(dirname "$0")/.."
runs='
schedules   go run ./internal/test/chaos/cmd -schedules 100         # operations and faults on real processes, as root on Linux
locks       go run ./internal/test/chaos/cmd -schedules 1000 -locks 50 -handovers 1000    # schedules with many locks, until 1,000 had a new holder
handovers   go test ./internal/test/chaos/locks -count=1 -timeout=1h -run TestIntegrationHandovers -v -handovers=200    # ctl lock under partitions, SIGSTOP and kills: no program runs beside its successor
silences    go test ./internal/cluster/consensus -count=1 -timeout=1h -run TestSilentLeader -v -silences=2000    # leaders that become silent, under fake time
simulation  go run ./internal/test/simulation/cmd -schedules 900    # operations and faults on agents in one process under fake time
recovery    go run ./internal/test/simulation/cmd -recovery -schedules 500    # restores and rebuilt clusters in two datacenters and a peer, under fake time
chaos       go run ./internal/test/chaos/cmd -cycles 200            # three servers until 200 rounds had a kill -9
datacenters go run ./internal/test/chaos/datacenters/cmd -runs 10   # two and three datacenters, 40 ms apart, with cuts between them, as root on Linux
powercuts   go run ./internal/test/chaos/cmd -powercuts 200        # power cuts of one server or all, as root with loop devices
upgrade     ./scripts/upgrade.sh                               # a cluster of an older version, agent by agent
outage      go test ./internal/test/e2e/outage -count=1 -timeout=1h -long -v        # what dash, doctor and check report 2, 10 and 60 s after faults
snapshots   go run ./internal/test/bench/cmd snapshots            # a save and a restore of 1 GiB: time, memory, and writes meanwhile; needs 8 GiB of disk and memory
mesh        go run ./internal/test/bench/cmd mesh                # 5,000 services and 100 proxies: from a changed instance to the configuration of the proxies that call it
fleet       go run ./internal/test/bench/cmd fleet               # 5,000 agents: what they cost three servers at rest, and after the leader or all servers were killed
growth      ./scripts/growth.sh                                # up to 1,000,000 keys and 10,000 services: draws the curves in docs/explanation/scalability.md
calm        go run ./internal/test/bench/cmd calm -calm 1h        # elections in an hour of full load
states      go test ./internal/state -count=1 -run TestRandomStates -v -states=1000   # random states, saved and restored
acl         go test ./internal/state/acl/rules -count=1 -timeout=1h -run Model -v -sets=10000000   # random ACL rules and requests, compared with a slow model
permissions go test ./internal/test/compat/tenants -count=1 -timeout=2h -v -requests=1000000 -seed=0    # mutated requests of one tenant against the objects of another
intentions  go test ./internal/state/intention -count=1 -timeout=1h -run Model -v -cases=1000000    # random rules about calls and requests with hostile paths, compared with a slow model
keys        go test ./internal/test/e2e/keys -count=20 -timeout=1h -within=1s -v    # ends and versions of keys under faults, on a quiet machine
patroni     go test ./internal/test/compat/apps -run=TestIntegrationPatroni -count=1 -timeout=2h -v -failovers=30    # a PostgreSQL cluster that loses its primary 30 times
migrate     go test ./internal/test/e2e/migrate -count=1 -timeout=1h -v -consul=consul    # a running Consul cluster, whose program must be in PATH, moves while clients use it
containers  go test ./internal/test/e2e/container -count=1 -timeout=30m -v -docker    # the container image with Docker and Docker Compose 2, which must be installed, as root on Linux
packages    ./scripts/packages.sh                             # deb, rpm and apk in clean root directories, with systemd and OpenRC, as root on Debian
grpc        go test ./internal/test/compat/apps -run=TestIntegrationGRPC -count=1 -v -languages    # gRPC programs in Go, Python and JavaScript that call each other without a proxy
browser     ./scripts/browser.sh goals                        # speed and memory of the web UI with 5,000 services, on an idle machine
faults      go test ./internal/test/compat/apps -run=TestIntegrationProxiesUnderFaults -count=1 -timeout=1h -v -faults=20 -connections=1000    # 1,000 connections through proxies while agents are killed and certificates replaced
denial      go test ./internal/test/compat/apps -run=TestIntegrationMySQLThroughProxies -count=5 -v -denial=1s    # an intention ends a connection to MariaDB within a second, on a quiet machine
proxy       go run ./internal/test/bench/cmd proxy -rounds 5        # the built-in proxy beside HAProxy: streams, new connections and memory
conformance go test ./internal/test/compat/conformance -count=1 -timeout=1h -all    # all tests of the official Go client, some minutes
'
command=$(sed -n "s/^${1:-none} \+\([^#]*\)#.*/\1/p" <<<"$runs")
if [ -z "$command" ]; then
  echo "usage: make long NAME [LONG='OPTION...']"
  sed -E 's/^([a-z]+ +)[^#]*# /  \1/' <<<"$runs"
  exit $(($# == 0 ? 0 : 2))
fi
case $1 in
  grpc) ./scripts/test-deps.sh python3-grpcio ;;
  containers) command -v dockerd >/dev/null || ./scripts/test-deps.sh docker.io ;;
  packages) ./scripts/test-deps.sh debootstrap rpm ;;
esac
shift
# shellcheck disable=SC2086 # the command is several words
exec ${command/#go /${GO:-go} } "$@"

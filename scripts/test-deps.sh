#!/usr/bin/env bash
# usage: scripts/test-deps.sh [PACKAGE...]      installs the tools that integration tests use, plus any given Debian
# packages. Without root, it only lists what is missing.
# ip, bridge and tc isolate servers in network namespaces, in which nft and iptables redirect connections; strace delays a disk; dig
# queries DNS; openssl checks certificates; tmux hosts the dashboard; zsh and fish test completion; shellcheck
# checks these scripts. MariaDB, PostgreSQL, Patroni, HAProxy, dnsmasq, Prometheus and Chromium are used with agents;
# their services are not started. etcd is a benchmark baseline. hugo builds the documentation site.
# Examples in the help use jq. node drives Chromium in the web UI tests, and npm installs its packages.
set -euo pipefail
[ "$(uname -s)" = Linux ] || exit 0
declare -A package=([dig]=dnsutils [ip]=iproute2 [bridge]=iproute2 [tc]=iproute2 [nft]=nftables [iptables]=iptables [git]=git [jq]=jq [openssl]=openssl [shellcheck]=shellcheck [strace]=strace [tmux]=tmux [zsh]=zsh [fish]=fish
  [mariadbd]=mariadb-server [mariadb]=mariadb-client [pg_ctlcluster]=postgresql [patroni]='patroni python3-consul' [haproxy]=haproxy [dnsmasq]=dnsmasq-base [chromium]=chromium
  [node]=nodejs [npm]=npm [hugo]=hugo [etcd]=etcd-server [prometheus]=prometheus)
missing=()
for tool in "${!package[@]}"; do
  command -v "$tool" >/dev/null || [ -x "/usr/sbin/$tool" ] || [ -x "/sbin/$tool" ] || missing+=("${package[$tool]}")
done
for name; do
  dpkg-query -W -f '${Status}' "$name" 2>/dev/null | grep -q ' installed$' || missing+=("$name")
done
[ ${#missing[@]} -eq 0 ] && exit 0
mapfile -t missing < <(printf '%s\n' "${missing[@]}" | tr ' ' '\n' | sort -u)
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  echo "the tests require these packages (install them as root): ${missing[*]}" >&2
  [ "${CI:-}" = true ] && exit 1
  exit 0
fi
# Packages run this file to check whether they are allowed to start their service.
if [ ! -e /usr/sbin/policy-rc.d ]; then
  trap 'rm -f /usr/sbin/policy-rc.d' EXIT
  printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d
  chmod +x /usr/sbin/policy-rc.d
fi
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"

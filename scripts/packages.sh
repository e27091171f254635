#!/usr/bin/env bash
# usage: scripts/packages.sh [deb|rpm|apk...]      builds the packages and tests them in clean Debian chroots.
# Each is installed, started as a service, upgraded and removed. The agent must keep its session during an upgrade or a
# restart. Requires root on Debian, curl, debootstrap and rpm.
#
# deb and rpm run with systemd. rpm installs without dependencies, because Debian has no rpm database. apk runs with
# OpenRC; if apk is not in PATH (Debian does not ship it), the script unpacks the package and runs its install scripts.
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -gt 0 ] || set -- deb rpm apk
for tool in curl debootstrap rpm; do
  command -v $tool >/dev/null || { echo "this test requires $tool; run: apt-get install curl debootstrap rpm" >&2; exit 1; }
done
arch=$(dpkg --print-architecture)
dir=$(mktemp -d "${TMPDIR:-/tmp}/ctl-packages.XXXXXX")
# The services run in their own cgroup, separate from those of the host.
group=$(findmnt --noheadings --raw --first-only --types cgroup2 --output TARGET)/ctl-packages-$$
mkdir "$group"
init=''
stop() {
  [ -z "$init" ] || { kill -9 "$init" && wait "$init"; } 2>/dev/null || true
  init=''
}
clean() {
  stop
  for _ in $(seq 50); do # the kernel removes the processes a moment later
    find "$group" -depth -type d -exec rmdir {} + 2>/dev/null && break
    sleep 0.1
  done
  rm -rf --one-file-system "$dir"
}
trap clean EXIT
fail() { echo "FAILED: $*" >&2; tail -n 30 "$dir"/*.log >&2; exit 1; }

# The release configuration, for one platform and without archives, images and documentation site. The second version has different defaults.
export PACKAGES_VERSION
for PACKAGES_VERSION in 1.0.0 1.0.1; do
  sed -e '/make image/d' -e '/make site/d' -e '/build\/site/d' -e '/extra_files: &files/,/image_arm64/d' -e '/extra_files: \*files/d' \
    -e 's/^    goos: .*/    goos: [linux]/' -e "s/^    goarch: .*/    goarch: [$arch]/" \
    -e 's/^  version_template: .*/  version_template: "{{ .Env.PACKAGES_VERSION }}"/' \
    -e "s|src: scripts/packaging/ctl.json|src: $dir/ctl.json|" goreleaser.yaml >"$dir/goreleaser.yaml"
  echo "dist: $dir/$PACKAGES_VERSION" >>"$dir/goreleaser.yaml"
  sed "s/{/{ \"node_meta\": {\"defaults\": \"$PACKAGES_VERSION\"},/" scripts/packaging/ctl.json >"$dir/ctl.json"
  go run "$(sed -n 's/^GORELEASER *:= *//p' Makefile)" release --snapshot --clean --skip=archive -f "$dir/goreleaser.yaml" >"$dir/build.log" 2>&1 ||
    fail "build of version $PACKAGES_VERSION"
done
old=$dir/1.0.0/ctl_1.0.0_linux_$arch new=$dir/1.0.1/ctl_1.0.1_linux_$arch

debootstrap --variant=minbase --include=systemd,systemd-sysv,openrc bookworm "$dir/debian" >"$dir/debootstrap.log" || fail debootstrap

# boot starts an init process in a copy of the root directory, with its own PIDs, network, devices and cgroups.
boot() {
  name=$1
  shift
  stop
  root=$dir/$name
  cp -a "$dir/debian" "$root"
  # shellcheck disable=SC2016 # the inner shells expand them
  sh -c 'echo $$ >"$0/cgroup.procs" && exec unshare --fork --kill-child --pid --mount --uts --ipc --net --cgroup "$@"' "$group" sh -c '
    set -e
    root=$0
    mount --bind "$root" "$root"
    mount -t proc proc "$root/proc"
    mount -t sysfs -o ro sysfs "$root/sys"
    mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
    mount --bind "$root/proc/sys" "$root/proc/sys"
    mount -o remount,bind,ro "$root/proc/sys"
    mount -t tmpfs tmpfs "$root/run"
    mount -t tmpfs tmpfs "$root/dev"
    for device in null zero full random urandom tty; do
      touch "$root/dev/$device"
      mount --bind "/dev/$device" "$root/dev/$device"
    done
    mkdir "$root/dev/pts" "$root/dev/shm"
    mount -t devpts -o newinstance,ptmxmode=0666 devpts "$root/dev/pts"
    ln -s pts/ptmx "$root/dev/ptmx"
    ln -s /proc/self/fd "$root/dev/fd"
    hostname packages
    ip link set lo up
    exec env -i container=ctl PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$root" "$@"' "$root" "$@" >"$dir/$name.log" 2>&1 &
  init=$!
}
# enter runs a host command in the namespaces of the system that boot started; inside runs one of that system's commands.
enter() {
  local first
  read -r first <"/proc/$init/task/$init/children" || true # the file has no trailing newline
  nsenter --target "$first" --pid --mount --uts --ipc --net --cgroup env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"
}
inside() { enter chroot "$root" "$@"; }
# agent_process prints a path that identifies the agent's process there; agent_runs reports whether there is one.
agent_process() { inside sh -c 'grep -lsx ctl /proc/[0-9]*/comm || true'; }
agent_runs() { [ -n "$(agent_process)" ]; }
boot_systemd() {
  boot "$1" /sbin/init
  for _ in $(seq 300); do
    [[ $(inside systemctl is-system-running 2>/dev/null) =~ running|degraded ]] && return
    sleep 0.2
  done
  fail "systemd failed to start in $root"
}

# check is called after each step with the name of the package and of the step, and the service must run.
check() {
  inside ctl wait -timeout=30s 'members>=2' >/dev/null || { inside systemctl status ctl; fail "$1: $2: the agent is not responding"; }
  inside ctl members | grep -q '^edited .*alive' || fail "$1: $2: the agent is not using the edited configuration"
  [ "$(inside stat -c '%U %a' /var/lib/ctl/node-id)" = 'ctl 600' ] || fail "$1: $2: the data is not private to the ctl user"
}
# configure edits the configuration, as an operator does before the first start, and starts a server for it to join.
configure() {
  [ "$(inside stat -c '%U:%G %a' /etc/ctl.d/ctl.json)" = 'root:ctl 640' ] || fail "$1: /etc/ctl.d/ctl.json must be owned by root:ctl with mode 640"
  sed -i 's/{/{ "node_name": "edited", "bind_addr": "127.0.0.1",/; s/\[\]/["127.0.0.2"]/' "$root/etc/ctl.d/ctl.json"
  cp "$root/usr/bin/ctl" "$root/server"
  inside /server agent -server -bootstrap-expect 1 -data-dir /server-data -node server -bind 127.0.0.2 -client 127.0.0.2 \
    >"$dir/$1-server.log" 2>&1 &
  inside ctl wait -timeout=30s -http-addr 127.0.0.2:8500 leader >/dev/null || fail "$1: the server failed to start"
}
has_session() { enter curl -sf http://127.0.0.2:8500/v1/session/node/edited | grep -q '"ID"'; }
# restarts NAME STEP COMMAND... checks that the command replaces the agent process, and that the node keeps its session.
restarts() {
  local before
  before=$(agent_process)
  enter curl -sf --retry 30 --retry-delay 1 -o /dev/null -X PUT http://127.0.0.1:8500/v1/session/create || fail "$1: $2: session"
  "${@:3}" >>"$dir/$1-steps.log" 2>&1 </dev/null || fail "$1: $2"
  check "$1" "$2"
  [ "$(agent_process)" != "$before" ] || fail "$1: $2: the agent was not restarted"
  has_session || fail "$1: $2: the node lost its session"
}
# check_upgraded checks that the new binary is installed, and that the edited configuration is still there.
check_upgraded() {
  inside ctl version | grep -q 1.0.1 || fail "$1: the upgrade did not replace the binary"
  inside ctl members | grep -q '^edited .* 1\.0\.1' || fail "$1: the agent still runs the old version"
  grep -q '"defaults": "1.0.0"' "$root/etc/ctl.d/ctl.json" || fail "$1: the upgrade overwrote the edited configuration"
}
# check_removed checks that removing the package made the agent leave and deleted the binary, but kept the data.
check_removed() {
  ! agent_runs || fail "$1: the agent is still running after removal"
  ! has_session || fail "$1: the agent did not leave the cluster"
  for file in usr/bin/ctl usr/lib/systemd/system/ctl.service etc/init.d/ctl; do
    [ ! -e "$root/$file" ] || fail "$1: /$file still exists after removal"
  done
  [ -e "$root/var/lib/ctl/node-id" ] || fail "$1: removing the package deleted the data"
}

test_deb() {
  boot_systemd deb
  cp "$old.deb" "$root/old.deb"
  cp "$new.deb" "$root/new.deb"
  inside dpkg --install /old.deb >"$dir/deb-install.log"
  configure deb
  inside systemctl enable --now ctl 2>/dev/null || fail "deb: the service failed to start"
  check deb start
  inside systemctl reload ctl || fail "deb: the service failed to reload"
  restarts deb upgrade inside dpkg --force-confdef --install /new.deb
  check_upgraded deb
  restarts deb restart inside systemctl restart ctl
  local before
  before=$(agent_process)
  echo '{' >"$root/etc/ctl.d/invalid.json"
  inside dpkg --install /new.deb >"$dir/deb-invalid.log" 2>&1 || fail "deb: upgrade with an invalid configuration"
  grep -q 'still runs the old version' "$dir/deb-invalid.log" || fail "deb: no warning about the invalid configuration"
  [ "$(agent_process)" = "$before" ] || fail "deb: the agent was stopped although its configuration is invalid"
  rm "$root/etc/ctl.d/invalid.json"
  inside dpkg --remove ctl >"$dir/deb-remove.log"
  check_removed deb
  inside dpkg --purge ctl >"$dir/deb-purge.log" 2>&1
  for left in etc/ctl.d var/lib/ctl; do
    [ ! -e "$root/$left" ] || fail "deb: /$left still exists after --purge"
  done
  echo "deb: installed, started, upgraded, removed, purged"
}

test_rpm() {
  boot_systemd rpm
  # rpm itself changes to the root directory.
  in_root() { enter rpm --root "$root" "$@" >>"$dir/rpm-steps.log" 2>&1 || fail "rpm $*"; }
  in_root --initdb
  in_root --install --nodeps "$old.rpm"
  configure rpm
  inside systemctl enable --now ctl 2>/dev/null || fail "rpm: the service failed to start"
  check rpm start
  restarts rpm upgrade in_root --upgrade --nodeps "$new.rpm"
  check_upgraded rpm
  restarts rpm restart inside systemctl restart ctl
  in_root --erase ctl
  check_removed rpm
  echo "rpm: installed, started, upgraded, removed"
}

test_apk() {
  boot apk /sbin/openrc-init
  for _ in $(seq 300); do
    inside grep -qs default /run/openrc/softlevel 2>/dev/null && break
    sleep 0.2
  done
  mkdir -p "$root/etc/conf.d"
  echo 'rc_need="!net"' >"$root/etc/conf.d/ctl" # this system has no networking service
  local apk
  apk=$(command -v apk || true)
  in_root() { enter "$apk" --root "$root" --no-network "$@" >>"$dir/apk-steps.log" 2>&1 || fail "apk $*"; }
  if [ "$apk" ]; then
    in_root --initdb --allow-untrusted add "$old.apk"
  else
    cp "$old.apk" "$root/old.apk"
    inside tar -xzf /old.apk --warning=no-unknown-keyword .pre-install
    inside sh /.pre-install 1.0.0
    inside tar -xzf /old.apk --warning=no-unknown-keyword
    inside sh /.post-install 1.0.0
  fi
  configure apk
  inside rc-update --quiet add ctl default
  inside rc-service ctl start >>"$dir/apk-steps.log" 2>&1 || fail "apk: the service failed to start"
  check apk start
  inside rc-service ctl reload >>"$dir/apk-steps.log" 2>&1 || fail "apk: the service failed to reload"
  restarts apk restart inside rc-service ctl restart
  if [ ! "$apk" ]; then
    restarts apk upgrade inside sh /.post-upgrade 1.0.1 1.0.0
    inside sh /.pre-deinstall 1.0.0
    ! agent_runs || fail "apk: the agent is still running after removal"
    echo "apk: apk not found in PATH, so the package was unpacked and its scripts were run manually"
    return
  fi
  restarts apk upgrade in_root --allow-untrusted add "$new.apk"
  check_upgraded apk
  in_root del ctl
  check_removed apk
  echo "apk: installed, started, upgraded, removed"
}

for kind in "$@"; do
  "test_$kind"
done

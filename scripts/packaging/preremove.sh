#!/bin/sh
# usage: run by the package manager before removal (not before an upgrade): stops the agent.
# deb passes "remove", rpm passes the number of remaining versions, and apk passes the version being removed.
set -e
case "${1:-}" in
  remove|0|*.*)
    if [ -d /run/systemd/system ]; then systemctl --no-reload disable --now ctl.service || true; fi
    if [ -d /run/openrc ]; then rc-service --ifstarted ctl stop || true; rc-update --quiet delete ctl || true; fi ;;
esac

#!/bin/sh
# usage: run by the package manager after removal. Data is preserved unless you run `apt-get purge`.
set -e
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
if [ "${1:-}" = purge ]; then rm -rf /var/lib/ctl; fi

#!/bin/sh
# usage: scripts/records.sh FILE      summarizes the results that internal/test/e2e/auditlog recorded during a test run
set -eu
awk '
	{ agents++; changes += $1; secrets += $2; bytes += $3 }
	!/: $/ { print; problems++ }
	END {
		printf "%d agents: %d client changes, each audited exactly once; %d secrets, none leaked in %d MB of logs", agents, changes, secrets, bytes / 1e6
		print problems ? "; except for the problems above" : ""
		# Outside CI, the tests that use tokens may have been skipped.
		exit problems > 0 || ENVIRON["CI"] == "true" && (agents == 0 || changes == 0 || secrets == 0)
	}' "$1"

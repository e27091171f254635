#!/bin/sh
# usage: scripts/records.sh FILE      sum up what package internal/test/e2e/auditlog found out about the agents of a test run
set -eu
awk '
	{ agents++; changes += $1; secrets += $2; bytes += $3 }
	!/: $/ { print; problems++ }
	END {
		printf "%d agents: %d changes by clients, each once in the audit log; %d secrets, none of them in %d MB of logs", agents, changes, secrets, bytes / 1e6
		print problems ? "; except for the problems above" : ""
		# Elsewhere than in CI, the tests that use tokens may have been skipped.
		exit problems > 0 || ENVIRON["CI"] == "true" && (agents == 0 || changes == 0 || secrets == 0)
	}' "$1"

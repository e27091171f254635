// Package programs tests that programs for Consul work with ctl agents without changes: Prometheus
// and HAProxy find services, consul-template writes files from the data of two datacenters, dig and
// the MySQL client resolve names, and other DNS servers forward queries to the agents.
//
// It contains only tests. They share the cluster of configs/cluster, three servers and a client
// agent, with other addresses. The programs are those of Debian, or built from their Go modules, with the
// configuration on the pages of docs/how-to. If a program is missing, its test is skipped, but with CI=true it fails;
// scripts/test-deps.sh installs the programs.
package programs

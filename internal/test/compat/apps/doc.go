// Package apps tests that applications written for Consul work unmodified with ctl agents: Prometheus and HAProxy
// discover services, consul-template renders data from two datacenters, dig and the MySQL client resolve names, and
// other DNS servers forward queries to the agents.
//
// It contains only tests. They share the cluster in configs/cluster (three servers and a client agent) on different
// addresses. The applications come from Debian or are built from their Go modules, and use the configuration shown in
// docs/how-to. `make test-integration` installs them.
package apps

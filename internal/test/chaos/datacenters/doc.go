// Package datacenters runs several datacenters of real ctl agents with latency between them, cuts their connections,
// and checks the responses to clients in each of them.
//
// Clients at every agent read and write the keys of every datacenter. After each round with one fault the package
// checks, for each datacenter:
//
//   - the invariants of package workload for the operations of all clients, local and remote;
//   - during the fault its local agents responded, unless the fault hit its servers, and a datacenter
//     with one reachable server was reached;
//   - after the fault every agent reaches every datacenter within RecoverBound, without a restart, and
//     blocking queries from everywhere return a changed value within WakeBound;
//   - config entries and ACL policies, changed in all datacenters meanwhile, converge within RecoverBound
//     and contain all acknowledged changes. A client reads its own change immediately.
//
// The faults depend only on the seed. A harness error never counts as a pass. Package failpoint injects bugs into ctl
// that a run must find.
package datacenters

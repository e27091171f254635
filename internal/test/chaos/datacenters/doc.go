// Package datacenters runs several datacenters of real ctl agents with a delay between them, cuts their
// connections, and checks the answers to clients in each of them.
//
// Clients at every agent read and write the keys of every datacenter. After each round with one fault the
// package checks, for each datacenter:
//
//   - the promises of package workload for the operations of all clients, near and far;
//   - during the fault its own agents answered, unless the fault concerned its own servers, and a
//     datacenter with one reachable server was reached;
//   - after the fault every agent reaches every datacenter within RecoverBound, without a restart, and
//     blocking queries from everywhere return a changed value within WakeBound;
//   - configuration entries and ACL policies, changed in all datacenters meanwhile, become equal everywhere
//     within RecoverBound and contain all acknowledged changes. A client reads its own change at once.
//
// The faults depend only on the seed. An error of the harness never counts as a pass. Package failpoint
// injects faults into the product that a run must find.
package datacenters

// Package simulation plays the schedules of package schedule on whole agents in one
// process under fake time.
//
// The agents run the code of the product and write real files; only their network is
// in memory. Minutes of a cluster take a fraction of a second. Tests that need a real
// process, kernel or disk, such as signals, sockets, power cuts or a full disk, belong
// to package chaos.
package simulation

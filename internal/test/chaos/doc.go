// Package chaos runs three real ctl servers, injects faults while clients read and write, and checks the responses
// against ctl's invariants.
//
// It tests the whole binary with real processes, sockets and disks. Logic that needs no process is tested in its own
// package, under fake time.
//
// After each round with one fault it checks:
//
//   - the invariants of package workload: linearizable operations, correct stale reads, no lost writes;
//   - blocking queries return a changed value within WakeBound, and their index never decreases;
//   - every server accepts writes within RecoverBound after the fault is undone;
//   - every acknowledged write can be read after the round, and again after the run.
//
// PlaySchedule plays the schedules of package schedule, with concurrent operations and faults. Package simulation plays
// the same schedules under fake time, and a hundred times as many; this package has real disks, sockets and signals.
//
// All randomness comes from one seed, which is printed with the command that reproduces the run (the faults repeat;
// process scheduling does not). A harness error never counts as a pass. Package failpoint injects bugs into ctl that a
// run must find.
package chaos

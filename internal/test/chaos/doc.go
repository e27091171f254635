// Package chaos runs three real ctl servers, injects faults while clients read and
// write, and checks the answers against the promises of ctl.
//
// It is for whole programs: processes, sockets, disks. Rules that need no process are
// tested in their own packages, under fake time.
//
// After each round with one fault it checks:
//
//   - the promises of package workload: linearizable operations, correct stale reads, no
//     lost writes;
//   - blocking queries return a changed value within WakeBound, and their index never
//     decreases;
//   - every server accepts writes within RecoverBound of the end of the fault;
//   - every acknowledged write can be read when the round ends, and again when the run
//     ends.
//
// PlaySchedule plays the schedules of package schedule, with operations and faults at
// the same time. Package simulation plays the same schedules under fake time, and a
// hundred times as many; this package has real disks, sockets and signals.
//
// Rules that keep it right: all randomness comes from one seed, which is printed with
// the command that repeats the run (the faults repeat; the order in which processes run
// does not); an error of the harness never counts as a pass; package failpoint injects
// faults into the product that a run must find.
package chaos

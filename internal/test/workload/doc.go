// Package workload has clients that read, write and lock keys of a cluster under test, and
// checks their answers against the promises of ctl.
//
// The cluster runs as processes (package chaos) or in one process under fake time (package
// simulation). All waiting works in a testing/synctest bubble.
//
// The checks are:
//
//   - default and consistent operations are linearizable, key by key (the library is
//     porcupine; a write without a known outcome may take effect at any later time, a write
//     reported as not applied never does);
//   - a stale read returns an earlier state of the cluster: only written values, one index
//     for each value, a consistent snapshot in a list, and never an older state than the same
//     client has read from the same run of a server;
//   - an acknowledged write is never lost;
//   - a session lives for at least its TTL after each renewal, by the clock of the harness, and
//     ends soon afterwards; a lock has one holder at a time and a number that only grows, and a
//     key cannot be locked during the lock-delay (see Locks).
package workload

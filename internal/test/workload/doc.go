// Package workload provides clients that read, write and lock keys in a cluster under test, and checks the responses
// against ctl's invariants.
//
// The cluster runs as processes (package chaos) or in one process under fake time (package simulation). All waiting
// works in a testing/synctest bubble.
//
// The checks are:
//
//   - default and consistent operations are linearizable per key, checked with porcupine (a write with
//     an unknown outcome may take effect at any later time; a write reported as not applied never does);
//   - a stale read returns a previous cluster state: only written values, one index per value, a
//     consistent snapshot in a list, and never an older state than the same client has read from the
//     same run of a server;
//   - an acknowledged write is never lost;
//   - a session lives for at least its TTL after each renewal, by the harness clock, and expires soon
//     afterward; a lock has one holder at a time and a lock index that only grows, and a key cannot be
//     locked during the lock-delay (see Locks).
package workload

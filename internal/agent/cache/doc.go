// Package cache keeps responses of the HTTP API in this agent's memory and keeps them up to date:
// the instances of a service, a node, the owner of an address, the intentions for a service, and all
// other reads of the catalog and of health that block or use ?cached.
//
// DNS and the HTTP API (httpapi.Cache) read from it: if a hundred clients of this agent read the
// same service, the servers process one blocking query. It never writes. Rules: responses are
// immutable snapshots; the first read of a name loads it, later ones are answered from memory; a
// blocking query keeps a view up to date until it has not been read for some minutes; the numbers
// of loads and views and their total size are limited; names that do not exist are only kept while
// HTTP clients read them, so that DNS queries for random names use no memory. The token is part of
// a view's key.
//
// A view of a service contains all its instances; the filters of a request are applied here, by the
// code that servers use. Other requests (near) are forwarded, or have a view per query string.
//
// DNS and ?cached use stale reads, so responses may lag behind a write by the time of replication.
// Blocking reads in the default mode are answered from confirmed views: each round of their
// blocking query begins with a linearizable read. See
// docs/decisions/0012-answer-watches-from-memory.md.
//
// Source: the public HTTP API, blocking queries, health and agent caching.
package cache

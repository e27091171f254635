// Package cache caches HTTP API responses on this agent and keeps them up to date: the instances of a service, a node,
// the owner of an address, the intentions for a service, and all other catalog and health reads that block or use
// ?cached.
//
// DNS, the HTTP API (httpapi.Cache) and the proxies that this agent configures (proxycfg.Cache) read from it: if a
// hundred of them read the same service with the same token, the servers process one watch. Proxies pin their entries,
// which exempts these from eviction and limits. They also share the objects that only they read, such as chains.
//
// The cache never writes. Invariants: responses are immutable snapshots; the first read of a name loads it, later ones
// are served from the cache; a watch keeps an entry up to date until it has not been read for some minutes;
// the numbers of loads and entries and their total size are limited; names that do not exist are only kept while HTTP
// clients read them, so that DNS queries for random names use no memory. The token is part of an entry's key.
//
// A service's entry contains all its instances; a request's filters are applied here, by the code that servers use. Its
// watch is a subscription, which delivers only what has changed. The other watches are blocking queries.
// Other requests (near) are forwarded, or have an entry per query string.
//
// DNS and ?cached use stale reads, so responses may lag behind a write by the replication delay. Blocking queries in
// the default mode are served from confirmed entries: each round of their watch begins with a linearizable
// read. See docs/decisions/0012-answer-watches-from-memory.md.
//
// Source: the public HTTP API, blocking queries, health and agent caching.
package cache

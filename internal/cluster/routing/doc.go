// Package routing chooses the server that receives a request.
//
// A Router keeps the servers of each datacenter, as gossip reports them, and picks one. It returns the same server
// until a failure is reported or the list is shuffled, so that connections are reused. It opens no connections and
// retries nothing: its callers do, and report failed servers.
//
// Invariants: a pick never blocks and takes no lock; a server that gossip reports as failed is picked only if no other
// is left, because gossip may be wrong. A server of another datacenter that responds to probes comes first and stays
// listed, because gossip may be forged.
//
// The behavior matches what is documented for Consul agents: shuffled list, next server on failure, rebalanced every
// two to three minutes and less often in large clusters.
package routing

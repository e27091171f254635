package api

// Headers of the public API. The names are in canonical form, so they can be keys of an http.Header.
const (
	// TokenHeader contains the ACL token of a request.
	TokenHeader = "X-Consul-Token"
	// IndexHeader contains the index at which the next blocking query should wait.
	IndexHeader = "X-Consul-Index"
	// ContentHashHeader replaces IndexHeader for an agent's local state, which has no index.
	ContentHashHeader = "X-Consul-Contenthash"
	// KnownLeaderHeader is "true" if the responding server knows a leader.
	KnownLeaderHeader = "X-Consul-Knownleader"
	// LastContactHeader contains the milliseconds since the responding server last heard from the leader.
	LastContactHeader = "X-Consul-Lastcontact"
	// FilteredHeader is "true" if ACLs removed results from the response.
	FilteredHeader = "X-Consul-Results-Filtered-By-Acls"
	// CacheHeader is "HIT" or "MISS" for a request that the agent may serve from its cache.
	CacheHeader = "X-Cache"
)

// Response headers that Consul does not have.
const (
	// IncompleteHeader is like FilteredHeader, but is also set for requests without a token.
	IncompleteHeader = "X-Ctl-Incomplete"
	// RestoreIndexHeader contains the index of the last snapshot restore, if there was one.
	RestoreIndexHeader = "X-Ctl-Restore-Index"
	// NextHeader contains the value of "after" for the next page of keys, percent-encoded. The last page has none.
	NextHeader = "X-Ctl-Next"
	// TotalHeader contains the number of all keys below the prefix, whether they have changed or not.
	TotalHeader = "X-Ctl-Total"
	// LineageHeader contains the lineage of the responding cluster, separated by commas, if the request asked for it.
	LineageHeader = "X-Ctl-Lineage"
)

// An index is only meaningful in the cluster that returned it. Servers therefore send their cluster ID in ClusterHeader
// when an agent reads on its own behalf, and the agent sends it back in ClusterParam along with the index. A different
// cluster, such as one that was rebuilt empty, then responds immediately instead of blocking.
const (
	ClusterHeader = "X-Ctl-Cluster"
	ClusterParam  = "ctl-cluster"
)

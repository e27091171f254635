package api

// Values of the tag "role" of a member of the gossip pool.
const (
	RoleServer = "consul"
	RoleClient = "node"
)

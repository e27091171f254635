package consensus

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -o messages_gen.go -tests=false -io=false

// ReadIndexRequest requests the read index for a server's pending reads from the leader.
type ReadIndexRequest struct {
	// ID is the requesting server.
	ID string `msg:"i"`
	// Term is the requester's current term, observed after the last pending read arrived.
	Term uint64 `msg:"t"`
	// NoEvidence means that the leader must not count Term, because the requester has lost its state and its term may
	// have been higher.
	NoEvidence bool `msg:"n"`
}

// ReadIndexResponse is the leader's response. Every write that was acknowledged before the request has an index of at
// most Index.
type ReadIndexResponse struct {
	Index uint64 `msg:"x"`
	Term  uint64 `msg:"t"` // the leader's term
}

// TermRequest requests a server's current term.
type TermRequest struct {
	// KnowsReplicas reports that the sender's version does not promote read replicas. The Node ignores it.
	KnowsReplicas bool `msg:"k"`
}

// TermReply has the current term of the server ID, observed after the request arrived.
type TermReply struct {
	ID   string `msg:"i"`
	Term uint64 `msg:"t"`
	// Leads reports that the server is the leader in this term and its disk has not stalled.
	Leads bool `msg:"l"`
	// ReadReplica reports that the server is configured not to vote. The Node neither sets nor reads it.
	ReadReplica bool `msg:"r"`
}

// ReplaceRequest requests a voter's agreement that the server ID becomes a candidate, because the leader is silent.
type ReplaceRequest struct {
	ID   string `msg:"i"`
	Term uint64 `msg:"t"` // the current term, that of the silent leader
	// LastTerm and LastIndex identify the requester's last log entry.
	LastTerm  uint64 `msg:"g"`
	LastIndex uint64 `msg:"x"`
}

// ReplaceReply is the response from the voter ID.
type ReplaceReply struct {
	ID     string `msg:"i"`
	Agrees bool   `msg:"a"`
}

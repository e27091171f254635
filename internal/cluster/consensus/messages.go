package consensus

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -o messages_gen.go -tests=false -io=false

// ReadIndexRequest asks the leader for the index that the waiting reads of a server need.
type ReadIndexRequest struct {
	// ID is the asking server.
	ID string `msg:"i"`
	// Term is the current term of the asking server, observed after the last of the waiting reads
	// arrived.
	Term uint64 `msg:"t"`
	// NoEvidence means that the leader must not count Term, because the asking server has lost its
	// state and its term may have been higher.
	NoEvidence bool `msg:"n"`
}

// ReadIndexResponse is the leader's answer. Every write that was acknowledged before the request
// has an index up to Index.
type ReadIndexResponse struct {
	Index uint64 `msg:"x"`
	Term  uint64 `msg:"t"` // the leader's term
}

// TermRequest asks a server for its current term.
type TermRequest struct{}

// TermReply has the current term of the server ID, observed after the request arrived.
type TermReply struct {
	ID   string `msg:"i"`
	Term uint64 `msg:"t"`
	// Leads reports that the server leads in this term, and its disk responds.
	Leads bool `msg:"l"`
}

// ReplaceRequest asks a voter whether it agrees that the server ID becomes a candidate, because the
// leader is silent.
type ReplaceRequest struct {
	ID   string `msg:"i"`
	Term uint64 `msg:"t"` // the current term, that of the silent leader
	// LastTerm and LastIndex are those of the last entry in the log of the server ID.
	LastTerm  uint64 `msg:"g"`
	LastIndex uint64 `msg:"x"`
}

// ReplaceReply is the answer of the voter ID.
type ReplaceReply struct {
	ID     string `msg:"i"`
	Agrees bool   `msg:"a"`
}

package txn

import "github.com/ctl-sh/ctl/internal/state/catalog"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Txn is the body of the log entry that applies operations atomically.
type Txn struct {
	Ops []*Op `msg:"o"`
	// At is the time of the proposal, in Unix seconds.
	At int64 `msg:"t"`
}

// ScopedTxn is the body of the log entry that applies a Txn if its operations change only catalog rows within a scope.
type ScopedTxn struct {
	Scope catalog.Scope `msg:"s"`
	Txn   Txn           `msg:"t"`
}

// Op is one operation. On determines which fields it uses.
type Op struct {
	On   Object `msg:"n"`
	Verb Verb   `msg:"v"`
	// Index is the ModifyIndex that the object must have, for the verbs that check it.
	Index uint64 `msg:"i,omitempty"`

	// Key is a key, or the prefix for GetTree and DeleteTree.
	Key     string `msg:"k,omitempty"`
	Value   []byte `msg:"d,omitempty"`
	Flags   uint64 `msg:"f,omitempty"`
	Session string `msg:"s,omitempty"`

	// Node identifies a node by its ID or, without one, by its name, and is the one to write. For a
	// service or check only the name is used.
	Node    *catalog.Node    `msg:"cn"`
	Service *catalog.Service `msg:"cs"`
	Check   *catalog.Check   `msg:"cc"`
	// Member is true if the node's agent is a member of the gossip pool.
	Member bool `msg:"m,omitempty"`
}

// Object is the kind of object of an operation. The numbers are stored in the log.
type Object uint8

// The kinds. Nothing is an operation without an object, which does nothing.
const (
	Nothing Object = iota
	Key
	Node
	Service
	Check
)

// Verb is the verb of an operation, as in the public API.
type Verb string

// The verbs. Those of nodes, services and checks are Get, Set, CAS, Delete and DeleteCAS.
const (
	Set            Verb = "set"
	CAS            Verb = "cas"
	Lock           Verb = "lock"
	Unlock         Verb = "unlock"
	Get            Verb = "get"
	GetOrEmpty     Verb = "get-or-empty"
	GetTree        Verb = "get-tree"
	CheckIndex     Verb = "check-index"
	CheckSession   Verb = "check-session"
	CheckNotExists Verb = "check-not-exists"
	Delete         Verb = "delete"
	DeleteTree     Verb = "delete-tree"
	DeleteCAS      Verb = "delete-cas"
)

package preparedquery

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false -unexported

// Query is a row of the prepared queries table. Rows are immutable.
type Query struct {
	ID string `msg:"i"`
	// Name is "" for a query that is found only by its ID, and for the catch-all template.
	Name string `msg:"n,omitempty"`
	// Template is true if the query matches all names that begin with Name.
	Template bool `msg:"t,omitempty"`
	// Session is the session whose invalidation deletes the query, or "".
	Session string `msg:"s,omitempty"`
	// Definition is the JSON of a Definition, in which lists and maps are as the client has sent them:
	// missing or empty.
	Definition  []byte `msg:"d"`
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`
}

// CASChange is the body of the log entry that makes a change if the query has not changed since a client read it.
type CASChange struct {
	// Index is the ModifyIndex that the query must have.
	Index  uint64 `msg:"x"`
	Change Change `msg:"c"`
}

// Change is the body of the log entry that writes a query or, without a Definition, deletes it.
type Change struct {
	// Query contains all fields except the indexes.
	Query Query `msg:"q"`
	// Validated is set if the leader has validated a template that uses more than variables. Log format 7.
	Validated bool `msg:"v,omitempty"`
}

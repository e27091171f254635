package configentry

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Row is a stored configuration entry. Rows are immutable.
type Row struct {
	Kind string `msg:"k"`
	// Name has the spelling of the last write. Names are case-insensitive.
	Name string `msg:"n"`
	// JSON is the entry as entry.Encode returns it.
	JSON        []byte `msg:"j"`
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`

	cache entryCache `msg:"-"`
}

// Change is the body of the log entry that writes and deletes configuration entries.
type Change struct {
	// State is the table index against which the leader validated the change. The change has no effect if the table has
	// changed since.
	State uint64 `msg:"s"`
	// Entries contains the new content of the changed entries.
	Entries []Content `msg:"e"`
}

// Content is the content of a configuration entry in a Change.
type Content struct {
	Kind string `msg:"k"`
	Name string `msg:"n"`
	// JSON is the entry as entry.Encode returns it; empty to delete the entry.
	JSON []byte `msg:"j,omitempty"`
}

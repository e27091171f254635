package store

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file stageentry.go -o stageentry_gen.go -io=false -tests=false

// Stage is the body of the log entry that adds rows to a restore's staged state.
type Stage struct {
	// Restore is the restore ID. A new restore begins with Seq 0 and discards the previous one; an empty ID only
	// discards.
	Restore string `msg:"r,omitempty"`
	// Seq is the entry's sequence number within its restore. Entries after the first may be logged in any order.
	Seq uint64 `msg:"s,omitempty"`
	// Table is the name of the rows' table.
	Table string `msg:"t,omitempty"`
	// Rows are encoded as in a snapshot.
	Rows []Row `msg:"d,omitempty"`
	// Early is set only in snapshots, where Seq is the next expected entry. It lists the later entries that were
	// already applied.
	Early []uint64 `msg:"e,omitempty"`
}

// Replace is the body of the log entry that replaces the current state with the staged one.
type Replace struct {
	Restore string `msg:"r"`
	// Entries is the number of Stage entries in the restore.
	Entries uint64 `msg:"n"`
	// Jump is the minimum gap between the restore index and all indexes in the current state and the backup. It is 0 in
	// entries before log format 6.
	Jump uint64 `msg:"j,omitempty"`
	// MinIndex is a lower bound for the index of the restore.
	MinIndex uint64 `msg:"i,omitempty"`
	// InPlace restores the current state instead of a staged one, because it has been rolled back by other means.
	InPlace bool `msg:"p,omitempty"`
}

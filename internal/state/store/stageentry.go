package store

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file stageentry.go -o stageentry_gen.go -io=false -tests=false

// Stage is the body of the log entry that adds rows to the state that is prepared for a restore.
type Stage struct {
	// Restore identifies the restore. A new one begins with Seq 0 and discards the one before; an empty
	// one only discards.
	Restore string `msg:"r,omitempty"`
	// Seq is the number of the entry in its restore. All after the first may be in any order in the log.
	Seq uint64 `msg:"s,omitempty"`
	// Table is the name of the rows' table.
	Table string `msg:"t,omitempty"`
	// Rows are encoded as in a snapshot.
	Rows []Row `msg:"d,omitempty"`
	// Early is only in snapshots, whose Seq is that of the next entry: the entries after it that were applied before.
	Early []uint64 `msg:"e,omitempty"`
}

// Replace is the body of the log entry that replaces the state by the prepared one.
type Replace struct {
	Restore string `msg:"r"`
	// Entries is the number of the Stage entries of the restore.
	Entries uint64 `msg:"n"`
	// Jump is the least distance between the index of the restore and all indexes of the current state and the backup.
	// It is 0 in entries before log format 6.
	Jump uint64 `msg:"j,omitempty"`
	// MinIndex is a lower bound for the index of the restore.
	MinIndex uint64 `msg:"i,omitempty"`
	// InPlace restores the current state instead of a prepared one, because it has been rolled back in another way.
	InPlace bool `msg:"p,omitempty"`
}

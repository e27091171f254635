package clusterinfo

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Info is the only row of the table. A stored Info never changes.
type Info struct {
	// ID is the cluster's id, a UUID.
	ID string `msg:"id"`
	// Format is the newest log format that every server of the cluster supports.
	Format uint64 `msg:"f"`
	// Voters is the largest number of voters so far, if it was more than the servers expect at their
	// first start, or the number to which an operator reduced them since.
	Voters uint64 `msg:"v,omitempty"`
	// Ancestors are the IDs of the other clusters from which the data descends: the one that saved the last restored
	// snapshot, then its ancestors.
	Ancestors []string `msg:"a,omitempty"`
	// Recovery is the generation of the last recovery from raft/peers.json after which the indexes were raised.
	Recovery    uint64 `msg:"r,omitempty"`
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`
}

// Change is the body of the log entry that sets the cluster's ID or raises its format or recovery generation.
type Change struct {
	ID     string `msg:"id"`
	Format uint64 `msg:"f"`
	// Recovery may only be set from log format 6 on.
	Recovery uint64 `msg:"r,omitempty"`
}

// Resize is the body of the log entry that sets the number of voters.
type Resize struct {
	Voters uint64 `msg:"v"`
	// Reduce allows the number to decrease.
	Reduce bool `msg:"r,omitempty"`
}

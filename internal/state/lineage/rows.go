package lineage

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Pin identifies the cluster from which this one replicates a datacenter's data. A stored Pin never changes.
type Pin struct {
	// Datacenter is the name of the source, in lower case.
	Datacenter string `msg:"d"`
	// Lineage is the source's cluster ID, followed by those of its ancestors. If it is empty, any cluster matches.
	Lineage []string `msg:"l,omitempty"`
	// Strict is set once all servers of the source report their lineage. A response without one then comes from another
	// cluster.
	Strict bool `msg:"s,omitempty"`
}

// Change is the body of the log entry that stores a Pin.
type Change struct {
	Pin Pin `msg:"p"`
	// Accept also replaces the pin of an unrelated cluster. Only an operator's request sets it.
	Accept bool `msg:"a,omitempty"`
}

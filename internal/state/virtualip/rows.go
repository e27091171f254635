package virtualip

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Row contains a service's virtual IPs. Rows are immutable.
type Row struct {
	// Service is the name as spelled in the first request. Names are case-insensitive.
	Service string `msg:"s"`
	// Number is the position of the automatic address in its range. The first one is 1.
	Number uint32 `msg:"n"`
	// Manual contains the addresses that an operator or an application has assigned.
	Manual      []string `msg:"m,omitempty"`
	CreateIndex uint64   `msg:"c"`
	ModifyIndex uint64   `msg:"i"`
}

// Assignment is the body of the log entry that gives an automatic address to each service that has none.
type Assignment struct {
	Services []string `msg:"s"`
}

// Replacement is the body of the log entry that replaces the manual addresses of a service. Services that have one of
// them lose it.
type Replacement struct {
	Service string   `msg:"s"`
	Manual  []string `msg:"m"`
}

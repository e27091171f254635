package replication

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -unexported -o messages_gen.go -io=false -tests=false

// listing is the primary datacenter's list of the rows of some tables. Tables that it does not know are missing.
type listing struct {
	Tables []table `msg:"t"`
}

// table is a table in a listing.
type table struct {
	Name string `msg:"n"`
	// Index is that of its last change.
	Index uint64 `msg:"x"`
	Rows  []row  `msg:"r,omitempty"`
}

// row is a row in a listing.
type row struct {
	Key string `msg:"k"`
	// Hash identifies the content.
	Hash []byte `msg:"h,omitempty"`
	// Body is the content, if the row has changed recently or was asked for.
	Body []byte `msg:"b,omitempty"`
}

// passed is the response to a request that another datacenter has passed on.
type passed struct {
	// Response is an encoded httpapi.WireResponse.
	Response []byte `msg:"r"`
	// Tables contains the indexes of all shared tables after the request.
	Tables map[string]uint64 `msg:"t,omitempty"`
}

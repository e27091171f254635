package replication

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -unexported -o messages_gen.go -io=false -tests=false

// tableListing is the primary datacenter's list of the rows of some tables. Tables that it does not know are missing.
type tableListing struct {
	Tables []listedTable `msg:"t"`
}

// listedTable is a table in a tableListing.
type listedTable struct {
	Name string `msg:"n"`
	// Index is the index of its last change.
	Index uint64      `msg:"x"`
	Rows  []listedRow `msg:"r,omitempty"`
}

// listedRow is a row in a tableListing.
type listedRow struct {
	Key string `msg:"k"`
	// Hash identifies the content.
	Hash []byte `msg:"h,omitempty"`
	// Body is the content, if the row has changed recently or was requested.
	Body []byte `msg:"b,omitempty"`
}

// forwardedResponse is the response to a request that another datacenter has forwarded.
type forwardedResponse struct {
	// Response is an encoded httpapi.WireResponse.
	Response []byte `msg:"r"`
	// Tables contains the indexes of all shared tables after the request.
	Tables map[string]uint64 `msg:"t,omitempty"`
}

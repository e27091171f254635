package coordinate

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Coordinate is a position in the network. All values are in seconds, except Error, which has no
// unit: the uncertainty of the estimate, from 0 to 1.5 (unknown). The fields are those of the
// public JSON.
type Coordinate struct {
	Vec        []float64 `msg:"v"`
	Error      float64   `msg:"e"`
	Adjustment float64   `msg:"a"`
	Height     float64   `msg:"h"`
}

// Entry is the coordinate of a node in a network segment; "" is the only segment. It is not
// modified after it has been stored.
type Entry struct {
	Node        string     `msg:"n"`
	Segment     string     `msg:"s,omitempty"`
	Coord       Coordinate `msg:"c"`
	ModifyIndex uint64     `msg:"m"`
}

// Update is the body of the log entry that stores coordinates, several in one entry. ModifyIndex is
// ignored.
type Update struct {
	Entries []*Entry `msg:"e"`
}

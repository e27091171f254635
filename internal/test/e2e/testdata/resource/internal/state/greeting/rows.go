package greeting

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Greeting is a row of the table.
type Greeting struct {
	Name        string `msg:"n"`
	Text        string `msg:"t"`
	ModifyIndex uint64 `msg:"m"`
}

// Deletion is the body of the command that deletes a greeting.
type Deletion struct {
	Name string `msg:"n"`
}

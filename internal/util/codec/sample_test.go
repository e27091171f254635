package codec

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -unexported -file sample_test.go -o sample_gen_test.go -io=false -tests=false

// sample stands in for real rows and commands.
type sample struct {
	Key   string            `msg:"k"`
	Value []byte            `msg:"v"`
	Index uint64            `msg:"i"`
	Tags  []string          `msg:"t"`
	Meta  map[string]string `msg:"m"`
	Kids  []sample          `msg:"c"`
}

// newer is sample as a later version might have it.
type newer struct {
	Key   string   `msg:"k"`
	Added []sample `msg:"added"`
}

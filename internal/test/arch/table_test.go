package arch

import (
	"strings"
	"testing"
)

func TestTableAllows(t *testing.T) {
	t.Parallel()
	table, err := ParseTable(strings.NewReader(`
# a comment
0 failure
0 signal failure
1 store failure
1 rpc failure
2 kv store
5 server * agent
5 agent
`))
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name, pkg, other string
		want             string // in the reason; "" is allowed
	}{
		{"named", "kv", "store", ""},
		{"named on the same layer", "signal", "failure", ""},
		{"not named", "kv", "rpc", "does not name"},
		{"not named, same layer", "store", "rpc", "does not name"},
		{"upwards", "store", "kv", "downwards"},
		{"any lower layer", "server", "rpc", ""},
		{"a star does not cover its own layer", "agent", "server", "does not name"},
		{"named beside a star", "server", "agent", ""},
		{"unknown importer", "new", "store", "assign it to a layer"},
		{"unknown import", "kv", "new", "assign it to a layer"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got := table.Allows(tt.pkg, tt.other)
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("Allows(%s, %s) = %q, want %q", tt.pkg, tt.other, got, tt.want)
			}
		})
	}
}

func TestPatterns(t *testing.T) {
	t.Parallel()
	table, err := ParseTable(strings.NewReader(`
0 failure
1 store failure
2 NOUN store
2 old failure
3 NOUN/NOUNapi NOUN failure
6 cli
6 cli/COMMAND cli failure
6 cli/tree cli cli/*
`))
	if err != nil {
		t.Fatal(err)
	}
	table.Complete([]string{"cli", "cli/tree", "cli/toy", "toy", "toy/toyapi", "old", "old/oldapi", "stray", "toy/other"})
	for _, tt := range []struct{ pkg, other, want string }{
		{"toy", "store", ""},
		{"toy", "failure", "does not name"},
		{"toy", "toy/toyapi", "downwards"},
		{"toy/toyapi", "toy", ""},
		{"toy/toyapi", "old", "does not name"},
		{"old", "store", "does not name"}, // its own row counts
		{"old/oldapi", "old", ""},
		{"cli/toy", "cli", ""},
		{"cli/toy", "toy", "does not name"},
		{"cli/tree", "cli/toy", ""},
		{"stray", "store", "assign it to a layer"},
		{"toy/other", "store", "assign it to a layer"},
	} {
		if got := table.Allows(tt.pkg, tt.other); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("Allows(%s, %s) = %q, want %q", tt.pkg, tt.other, got, tt.want)
		}
	}
}

func TestParseTableRefuses(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"no layer":         "kv store",
		"no package":       "1",
		"twice":            "1 kv\n1 kv",
		"unknown import":   "1 kv nothing",
		"an import upward": "1 kv api\n2 api",
	} {
		if _, err := ParseTable(strings.NewReader(text)); err == nil {
			t.Errorf("%s passed", name)
		}
	}
}

func TestPermitted(t *testing.T) {
	t.Parallel()
	libraries, err := ParseLibraries(strings.NewReader(`
example.org/raft consensus/... -- only there
example.org/raft/wal consensus/log -- the log store alone
`))
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name, pkg, path string
		want            string
	}{
		{"listed", "consensus", "example.org/raft", ""},
		{"below a listed package", "consensus/log", "example.org/raft", ""},
		{"a package of the library", "consensus", "example.org/raft/sub", ""},
		{"the longer prefix decides", "consensus", "example.org/raft/wal", "log store"},
		{"not listed", "kv", "example.org/raft", "only there"},
		{"a library with a similar name", "consensus", "example.org/raftish", "not in libraries.txt"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got := Permitted(libraries, tt.pkg, tt.path)
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("Permitted(%s, %s) = %q, want %q", tt.pkg, tt.path, got, tt.want)
			}
		})
	}
	if _, err := ParseLibraries(strings.NewReader("example.org/raft consensus")); err == nil {
		t.Error("a library without a reason was accepted")
	}
}

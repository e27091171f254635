package workload

import (
	"errors"
	"net"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"
)

// ms shortens the histories below.
func ms(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func readOp(client, call, ret int, mode Mode, got Entry, index uint64) Op {
	return Op{Kind: Get, Mode: mode, Client: client, Key: "k", Got: got, Index: index, Call: ms(call), Return: ms(ret)}
}

func writeOp(client, call, ret int, value string, outcome Outcome) Op {
	return Op{Kind: Put, Client: client, Key: "k", Value: value, Outcome: outcome, Swapped: outcome == Done, Call: ms(call), Return: ms(ret)}
}

func casOp(client, call, ret int, value, expect string, swapped bool) Op {
	return Op{Kind: CAS, Client: client, Key: "k", Value: value, Expect: expect, Swapped: swapped, Call: ms(call), Return: ms(ret)}
}

func TestCheckLinearizable(t *testing.T) {
	t.Parallel()
	absent, one, two := Entry{}, Entry{"1", 10}, Entry{"2", 11}
	tests := []struct {
		name string
		ops  []Op
		bad  bool
	}{
		{"a read after a write sees it", []Op{writeOp(0, 0, 1, "1", Done), readOp(1, 2, 3, Default, one, 10)}, false},
		{"a read during a write may miss it", []Op{writeOp(0, 0, 5, "1", Done), readOp(1, 2, 3, Default, absent, 1)}, false},
		{"an old default read", []Op{writeOp(0, 0, 1, "1", Done), writeOp(0, 2, 3, "2", Done), readOp(1, 4, 5, Default, one, 10)}, true},
		{"an old consistent read", []Op{writeOp(0, 0, 1, "1", Done), readOp(1, 4, 5, Consistent, absent, 1)}, true},
		{"an old stale read is allowed", []Op{writeOp(0, 0, 1, "1", Done), readOp(1, 4, 5, Stale, absent, 1)}, false},
		{"an unknown write may never happen", []Op{writeOp(0, 0, 1, "1", Unknown), readOp(1, 4, 5, Default, absent, 1)}, false},
		{"an unknown write may happen late", []Op{writeOp(0, 0, 1, "1", Unknown), readOp(1, 4, 5, Default, absent, 1), readOp(1, 6, 7, Default, one, 10)}, false},
		{"an unknown write does not go away again", []Op{writeOp(0, 0, 1, "1", Unknown), readOp(1, 4, 5, Default, one, 10), readOp(1, 6, 7, Default, absent, 1)}, true},
		{"an unknown write that nobody saw makes a swap fail", []Op{writeOp(0, 0, 1, "1", Done), writeOp(0, 2, 3, "2", Unknown), casOp(1, 4, 5, "3", "1", false)}, false},
		{"a refused write is seen", []Op{writeOp(0, 0, 1, "1", Rejected), readOp(1, 4, 5, Default, one, 10)}, true},
		{"a lost write", []Op{writeOp(0, 0, 1, "1", Done), readOp(1, 2, 3, Default, one, 10), readOp(1, 4, 5, Default, absent, 1)}, true},
		{"a swap that matches", []Op{writeOp(0, 0, 1, "1", Done), casOp(0, 2, 3, "2", "1", true), readOp(1, 4, 5, Default, two, 11)}, false},
		{"a swap that should have failed", []Op{writeOp(0, 0, 1, "1", Done), casOp(0, 2, 3, "2", "", true)}, true},
		{"a swap that should have matched", []Op{writeOp(0, 0, 1, "1", Done), casOp(0, 2, 3, "2", "1", false)}, true},
		{"two swaps of one value", []Op{writeOp(0, 0, 1, "1", Done), casOp(0, 2, 9, "2", "1", true), casOp(1, 2, 9, "3", "1", true)}, true},
		{"a deleted key is absent", []Op{writeOp(0, 0, 1, "1", Done), {Kind: Delete, Key: "k", Call: ms(2), Return: ms(3)}, readOp(1, 4, 5, Default, absent, 12)}, false},
		{"a deleted key comes back", []Op{writeOp(0, 0, 1, "1", Done), {Kind: Delete, Key: "k", Call: ms(2), Return: ms(3)}, readOp(1, 4, 5, Default, one, 10)}, true},
		{"a list is a read of each key", []Op{writeOp(0, 0, 1, "1", Done), {Kind: List, Mode: Default, Key: "", Call: ms(4), Return: ms(5)}}, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			drawn := 0
			violations := CheckLinearizable(tt.ops, []string{"k"}, time.Minute, func(string, []byte) { drawn++ })
			if got := len(violations) > 0; got != tt.bad {
				t.Errorf("violations %v, want any: %t", violations, tt.bad)
			}
			if drawn != len(violations) {
				t.Errorf("%d pictures for %d violations", drawn, len(violations))
			}
		})
	}
}

func TestCheckObserved(t *testing.T) {
	t.Parallel()
	one, two := Entry{"1", 10}, Entry{"2", 11}
	list := func(index uint64, listed map[string]Entry) Op {
		return Op{Kind: List, Mode: Stale, Client: 7, Listed: listed, Index: index, Call: ms(20), Return: ms(21)}
	}
	both := []Op{writeOp(0, 0, 1, "1", Done), writeOp(0, 2, 3, "2", Done), readOp(1, 4, 5, Stale, one, 10), readOp(1, 6, 7, Stale, two, 11)}
	tests := []struct {
		name string
		ops  []Op
		want string // the violated invariant, "" for none
	}{
		{"an old value, then a newer", both, ""},
		{"a value nobody wrote", []Op{readOp(1, 4, 5, Stale, one, 10)}, InvariantWritten},
		{"a value from the future", []Op{readOp(1, 0, 1, Stale, one, 10), writeOp(0, 2, 3, "1", Done)}, InvariantWritten},
		{"the value of a refused write", []Op{writeOp(0, 0, 1, "1", Rejected), readOp(1, 4, 5, Stale, one, 10)}, InvariantRejected},
		{"the value of a failed swap", []Op{casOp(0, 0, 1, "1", "0", false), readOp(1, 4, 5, Stale, one, 10)}, InvariantRejected},
		{"a value with two indexes", []Op{writeOp(0, 0, 1, "1", Done), readOp(1, 4, 5, Stale, one, 10), readOp(1, 6, 7, Stale, Entry{"1", 12}, 12)}, InvariantOneIndex},
		{"two values with one index", []Op{writeOp(0, 0, 1, "1", Done), writeOp(0, 0, 1, "2", Done), readOp(1, 4, 5, Stale, one, 10), readOp(1, 6, 7, Stale, Entry{"2", 10}, 10)}, InvariantOneIndex},
		{"back in time", append(both[:4:4], readOp(1, 8, 9, Stale, one, 10)), InvariantMonotonic},
		{"back in time at another server", append(both[:4:4], Op{Kind: Get, Mode: Stale, Client: 1, Server: 2, Key: "k", Got: one, Index: 10, Call: ms(8), Return: ms(9)}), ""},
		{"back in time at another run", append(both[:4:4], Op{Kind: Get, Mode: Stale, Client: 1, Run: 1, Key: "k", Got: one, Index: 10, Call: ms(8), Return: ms(9)}), ""},
		{"a list of an old state", append(both[:4:4], list(10, map[string]Entry{"k": one})), ""},
		{"a list that missed a change", append(both[:4:4], list(11, map[string]Entry{"k": one})), InvariantSnapshot},
		{"a list ahead of its index", append(both[:4:4], list(10, map[string]Entry{"k": two})), InvariantSnapshot},
		{"a list without a key", append(both[:4:4], list(12, nil)), InvariantSnapshot},
		{"a list without a deleted key", append(both[:4:4], Op{Kind: Delete, Key: "k", Outcome: Unknown}, list(12, nil)), ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			violations := CheckObserved(tt.ops)
			switch {
			case tt.want == "" && len(violations) > 0:
				t.Errorf("violations %v, want none", violations)
			case tt.want != "" && (len(violations) == 0 || violations[0].Invariant != tt.want):
				t.Errorf("violations %v, want %q", violations, tt.want)
			}
		})
	}
}

func TestLedger(t *testing.T) {
	t.Parallel()
	var l Ledger
	l.Acknowledge(1, "a", "1")
	l.Acknowledge(1, "b", "2")
	l.Acknowledge(2, "c", "3")
	if got := l.Total(); got != 3 {
		t.Errorf("Total() = %d, want 3", got)
	}
	if violations := l.Check(1, map[string]Entry{"a": {"1", 1}, "b": {"2", 2}, "x": {"9", 3}}); len(violations) != 0 {
		t.Errorf("Check of the written values = %v, want nil", violations)
	}
	if violations := l.Check(1, map[string]Entry{"a": {"other", 1}}); len(violations) != 1 || !strings.Contains(violations[0].Detail, "2 of 2") {
		t.Errorf("Check with one changed and one missing value = %v, want one violation that names both", violations)
	}
}

func TestClassifyWrite(t *testing.T) {
	t.Parallel()
	mark := http.Header{"X-Ctl-Outcome": {"unknown"}}
	tests := []struct {
		name    string
		resp    Response
		err     error
		want    Outcome
		swapped bool
	}{
		{"acknowledged", Response{200, nil, []byte("true\n")}, nil, Done, true},
		{"compared and not swapped", Response{200, nil, []byte("false")}, nil, Done, false},
		{"no leader", Response{500, nil, []byte("No cluster leader")}, nil, Rejected, false},
		{"unavailable", Response{503, nil, []byte("shutting down")}, nil, Rejected, false},
		{"marked unknown", Response{503, mark, []byte("leadership lost")}, nil, Unknown, false},
		{"too many connections", Response{429, nil, nil}, nil, Rejected, false},
		{"some other fault", Response{500, nil, []byte("disk on fire")}, nil, Unknown, false},
		{"never sent", Response{}, &net.OpError{Op: "dial", Err: errors.New("refused")}, Rejected, false},
		{"cut off", Response{}, &net.OpError{Op: "read", Err: errors.New("reset")}, Unknown, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got, swapped := classifyWrite(tt.resp, tt.err)
			if got != tt.want || swapped != tt.swapped {
				t.Errorf("outcomeOf = %v, %t, want %v, %t", got, swapped, tt.want, tt.swapped)
			}
		})
	}
}

func TestDecodeEntries(t *testing.T) {
	t.Parallel()
	header := http.Header{"X-Consul-Index": {"7"}}
	tests := []struct {
		name    string
		resp    Response
		want    map[string]Entry
		wantErr bool
	}{
		{"one key", Response{200, header, []byte(`[{"Key":"a","Value":"MQ==","ModifyIndex":7}]`)}, map[string]Entry{"a": {"1", 7}}, false},
		{"absent", Response{404, header, nil}, map[string]Entry{}, false},
		{"no index", Response{404, nil, nil}, nil, true},
		{"an error says nothing", Response{500, header, []byte("No cluster leader")}, nil, true},
		{"not JSON", Response{200, header, []byte("<html>")}, nil, true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got, _, err := decodeEntries(tt.resp)
			if !reflect.DeepEqual(got, tt.want) || (err != nil) != tt.wantErr {
				t.Errorf("entriesOf = %v, %v, want %v, error %t", got, err, tt.want, tt.wantErr)
			}
		})
	}
}

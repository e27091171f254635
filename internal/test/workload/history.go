package workload

import (
	"fmt"
	"sync"
	"time"
)

// Kind is the kind of an operation.
type Kind uint8

// The operations. List reads all keys of a round in one request.
const (
	Get Kind = iota
	Put
	CAS
	Delete
	List
)

func (k Kind) String() string { return [...]string{"get", "put", "cas", "delete", "list"}[k] }

// Mode is a read's consistency mode, as the HTTP API names it.
type Mode string

// The read modes.
const (
	Default    Mode = "default"
	Consistent Mode = "consistent"
	Stale      Mode = "stale"
)

// Outcome is what the client knows about an operation's effect.
type Outcome uint8

const (
	// Done is an operation that got a response.
	Done Outcome = iota
	// Rejected is a write that was not applied: the server reported so, or it never received
	// the request. No read may return its value.
	Rejected
	// Unknown is a write that may have been applied, or may still be applied later.
	Unknown
)

// Entry is one key's entry in a read response. The zero value is a missing key: the harness writes no empty values.
type Entry struct {
	Value  string `json:"value,omitempty"`
	Modify uint64 `json:"modify,omitempty"`
}

// Op is one operation of one client.
type Op struct {
	Kind    Kind    `json:"kind"`
	Mode    Mode    `json:"mode,omitempty"` // reads only
	Client  int     `json:"client"`
	Server  int     `json:"server"`
	Run     int     `json:"run"` // which run of the server process responded
	Key     string  `json:"key"`
	Value   string  `json:"value,omitempty"`  // Put, CAS: the new value
	Expect  string  `json:"expect,omitempty"` // CAS: the expected old value; "" is a missing key
	Outcome Outcome `json:"outcome"`
	Swapped bool    `json:"swapped,omitempty"` // the response was true
	// Got is the result of a Get, and Listed the result of a List.
	Got    Entry            `json:"got,omitzero"`
	Listed map[string]Entry `json:"listed,omitempty"`
	Index  uint64           `json:"index,omitempty"` // X-Consul-Index of a read
	// Call and Return are the times before and after the request, since the run began.
	Call   time.Duration `json:"call"`
	Return time.Duration `json:"return"`
}

func (o Op) String() string {
	s := fmt.Sprintf("%s %s client %d at server %d run %d [%v, %v]", o.Kind, o.Key, o.Client, o.Server, o.Run, o.Call, o.Return)
	switch o.Kind {
	case Get:
		return fmt.Sprintf("%s %s -> %q modify %d index %d", s, o.Mode, o.Got.Value, o.Got.Modify, o.Index)
	case List:
		return fmt.Sprintf("%s %s -> %d keys index %d", s, o.Mode, len(o.Listed), o.Index)
	case Put:
		return fmt.Sprintf("%s %q outcome %d", s, o.Value, o.Outcome)
	default:
		return fmt.Sprintf("%s %q expecting %q outcome %d swapped %t", s, o.Value, o.Expect, o.Outcome, o.Swapped)
	}
}

// History collects the operations of one round. The zero value is ready. Safe
// for concurrent use.
type History struct {
	mu  sync.Mutex
	ops []Op
}

// Add records a finished operation. Do not add failed reads: they have no result.
func (h *History) Add(op Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}

// Ops returns the recorded operations. The caller must not change the slice while
// operations are still added.
func (h *History) Ops() []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ops
}

// Violation is a violated invariant.
type Violation struct {
	Invariant string // the invariant's text, a constant
	Detail    string
}

// Error implements error.
func (v Violation) Error() string { return v.Invariant + ": " + v.Detail }

package source

import "time"

// KeyRange identifies keys to read: one key, or all keys with a prefix.
type KeyRange struct {
	Key string
	// Recurse selects all keys that begin with Key.
	Recurse bool
	// NamesOnly reads key names without values.
	NamesOnly bool
	// Context is the context of the cluster to read from; "" is the current one, the only one that a Feed
	// supports.
	Context string
	// Limit is the maximum number of keys; if there are more, the read fails before it transfers values. Zero means no
	// limit.
	Limit int
}

// KeyStep writes a key, deletes a key, or does both, to move a key.
type KeyStep struct {
	// To is the key to write, with Value and Flags, if its ModifyIndex is still Index; 0 means that
	// it must not exist. "" writes nothing.
	To           string
	Value        []byte
	Flags, Index uint64
	// Delete is the key to delete afterwards, if its ModifyIndex is still DeleteIndex. "" deletes
	// nothing.
	Delete      string
	DeleteIndex uint64
}

// WriteKeys executes steps in order. It stops at the first key that has been changed by another
// client, with a Conflict whose text contains the number of completed steps.
type WriteKeys struct {
	// Description and SuccessText are the texts for Describe and ActionResult.Text.
	Description, SuccessText string
	// CommandLine is the equivalent command line.
	CommandLine string
	Steps       []KeyStep
}

// Command implements Action.
func (a WriteKeys) Command() string { return a.CommandLine }

// Describe implements Action.
func (a WriteKeys) Describe() string { return a.Description }

// ActionTimeout returns the maximum duration of an action. A WriteKeys step waits for the leader once or twice; other
// actions wait as long as an agent waits for a leader, plus a margin.
func ActionTimeout(a Action) time.Duration {
	const one, step = 30 * time.Second, 200 * time.Millisecond
	if w, ok := a.(WriteKeys); ok {
		return one + time.Duration(len(w.Steps))*step
	}
	return one
}

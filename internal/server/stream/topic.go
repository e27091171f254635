package stream

import (
	"context"
	"encoding/json"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Topic defines a set of rows, and which of them a change of the state may affect. Its functions
// must be deterministic and fast; the hub calls them from one goroutine at a time.
type Topic struct {
	// Name identifies the topic, for example "services" or "kv:app/".
	Name string
	// AffectedKeys calls add with the keys of all rows that a change may have changed, created or deleted.
	// Superfluous keys cost time, missing keys lose changes. tx is the state after the change.
	AffectedKeys func(tx *store.Txn, c store.Change, add func(key string)) error
	// Row returns the row for a key, or false if there is none.
	Row func(tx *store.Txn, key string) (Row, bool, error)
	// ForEachRow calls visit with every row, until visit fails or ctx is canceled.
	ForEachRow func(ctx context.Context, tx *store.Txn, visit func(Row) error) error
}

// Row is a row of a topic.
type Row struct {
	Key string
	// Value is encoded as JSON, with AppendJSON if it is an Appender.
	Value any
	// Guard determines who may see the row. It is passed to the reader's filter, and the hub does
	// not interpret it.
	Guard any
	// Same, if not nil, is compared with that of the previous row: if they are equal, the row has
	// not changed. Otherwise the JSON is compared.
	Same any
}

// Frame is a line of a stream, in JSON. Type determines which other fields are used.
type Frame struct {
	// Type is one of the constants below.
	Type string `json:"type"`
	// Topic is the topic of reset, put, del, ready, error and line.
	Topic string `json:"topic,omitempty"`
	// Key identifies the row in put and del.
	Key string `json:"key,omitempty"`
	// Index is the log index at which the row had this value.
	Index uint64 `json:"index,omitempty"`
	// Row is the value in put.
	Row json.RawMessage `json:"row,omitempty"`
	// Reason is the reason of reset and end.
	Reason string `json:"reason,omitempty"`
	// Position is the position to continue from, in at.
	Position string `json:"position,omitempty"`
	// Kind and Text describe an error.
	Kind string `json:"kind,omitempty"`
	Text string `json:"text,omitempty"`
	// Version and Node are the stream format version and the agent's name, in hello.
	Version int    `json:"version,omitempty"`
	Node    string `json:"node,omitempty"`
	// Time is the agent's time, in hello and beat.
	Time *time.Time `json:"time,omitempty"`
}

// The types of frames.
const (
	FrameHello = "hello" // first frame of a stream
	FrameReset = "reset" // discard the rows of the topic; the complete set and ready follow
	FramePut   = "put"   // a row was created or changed
	FrameDel   = "del"   // a row was deleted
	FrameReady = "ready" // the rows of the topic are complete
	FrameAt    = "at"    // everything up to this position was sent
	FrameBeat  = "beat"  // no other frame was sent for some time
	FrameError = "error" // the topic cannot be watched
	FrameLine  = "line"  // a line of the log
	FrameEnd   = "end"   // the agent closes the stream
)

// The reasons for a reset.
const (
	ReasonStart    = "start"    // the reader has no rows yet
	ReasonPosition = "position" // the position is too old, from another server, or from before a change of the reader's permissions
	ReasonSlow     = "slow"     // the reader fell behind
	ReasonRestore  = "restore"  // the whole state was replaced
)

// Version is the version of the frame format.
const Version = 1

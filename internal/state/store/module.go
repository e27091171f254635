package store

import (
	"fmt"

	"github.com/hashicorp/go-memdb"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// Index orders the entries of the replicated log. It is an entry's position in the log until a backup is restored, and
// higher from then on. CreateIndex and ModifyIndex of a row are the indexes of the entries that created it and changed
// it last.
type Index = uint64

// Aliases, so that resource packages need not import the underlying packages.
type (
	// Txn reads tables; all reads in one Txn see the same state.
	Txn = tables.Txn
	// WatchSet collects the channels that are closed when the read data changes.
	WatchSet = memdb.WatchSet
	// TableSchema declares the indexes of a table; "id" must be unique.
	TableSchema = tables.Table
	// IndexSchema declares one index of a table.
	IndexSchema = tables.Index
	// Iterator iterates over rows; Next returns nil at the end.
	Iterator = tables.Iterator
	// Group stands for the rows with one key in a grouped index.
	Group = tables.Group
)

// AnyClosed reports whether a channel in ws is closed, that is, whether the data that was read may have changed. It does
// not block.
func AnyClosed(ws WatchSet) bool {
	for ch := range ws {
		select {
		case <-ch:
			return true
		default:
		}
	}
	return false
}

// IndexID is the name of the unique index that every table has.
const IndexID = tables.IndexID

// MaxKeyBytes is the maximum length of a key in an index. A row with a longer one is rejected.
const MaxKeyBytes = tables.MaxKeyBytes

// Table declares a table and the type of its rows.
type Table struct {
	Schema *TableSchema
	// New returns an empty row, into which a snapshot is decoded. All rows of the table have the type of
	// its result, a pointer.
	New func() codec.Message
	// KeepOnRestore means that restoring a backup does not replace the table, because it describes this cluster.
	KeepOnRestore bool
	// Format is the log format that introduced the table, if it is newer than the commands that restore a backup. A
	// backup with rows of the table is restored only if every server supports this format.
	Format uint64
}

// Command changes tables when a log entry of its type is applied. Create commands with NewCommand.
type Command struct {
	// Type is the first byte of the log entry. A released type is never reused for another command.
	Type uint8
	Name string // resource.verb, for logs and metrics
	// New returns an empty body, into which an entry is decoded.
	New func() codec.Message
	// Apply executes the command. It must be deterministic: it may use only tx and body, no clock, no random
	// numbers and no map order. body is valid only during the call; an older or newer server may have
	// written it. If Apply fails, its changes are undone and the caller that proposed the entry receives the
	// error.
	Apply func(tx *WriteTxn, body []byte) (any, error)
	// Format is the log format that introduced the command; 0 is the first. The command is written to the log only if
	// every server supports this format (see package clusterinfo).
	Format uint64
	// FieldsFormat is the newest log format that added fields to the command's body, which then implements Extended; 0
	// if none did.
	FieldsFormat uint64
}

// Extended is a command body that has fields that are newer than the command. An older server would skip such fields
// and store a different state, so a body that uses them is written to the log only if every server supports them.
type Extended interface {
	// RequiredFormat returns the oldest log format that has all the fields that are set.
	RequiredFormat() uint64
}

// NewCommand returns a command whose entries contain an encoded Body. Entries that cannot be decoded are rejected.
// apply receives the decoded body, may retain it, and otherwise has the contract of Command.Apply.
func NewCommand[Body any, Encoded interface {
	*Body
	codec.Message
}](typ uint8, name string, apply func(tx *WriteTxn, body *Body) (any, error)) Command {
	return Command{
		Type: typ,
		Name: name,
		New:  func() codec.Message { return Encoded(new(Body)) },
		Apply: func(tx *WriteTxn, encoded []byte) (any, error) {
			body := new(Body)
			if err := codec.Decode(encoded, Encoded(body)); err != nil {
				return nil, err
			}
			return apply(tx, body)
		},
	}
}

// WithFormat returns a copy of the command with another Format.
func (c Command) WithFormat(format uint64) Command {
	c.Format = format
	return c
}

// WithFieldsFormat returns a copy of the command with another FieldsFormat.
func (c Command) WithFieldsFormat(format uint64) Command {
	c.FieldsFormat = format
	return c
}

// Trigger runs in the same transaction when a row of Table is deleted or put, like a trigger in SQL. It is declared by
// the module whose rows depend on Table.
type Trigger struct {
	Name  string
	Table string
	// OnDelete receives the deleted row, and OnPut a new or changed one; each may be nil. Like Command.Apply, they must
	// be deterministic. An error rejects the whole entry.
	OnDelete, OnPut func(tx *WriteTxn, row any) error
}

// Module contains everything that a resource adds to the state.
type Module struct {
	Name     string
	Tables   []Table
	Commands []Command
	Triggers []Trigger
	// OnRestore, if set, carries over what a restore must not roll back. tx has the rows of the backup and the
	// index of the restore. Like Command.Apply, it must be deterministic. An error rejects the restore.
	OnRestore func(tx *WriteTxn, from RestoreSources) error
}

// schema contains the validated declarations of all modules.
type schema struct {
	compiled *tables.Schema
	tables   map[string]Table
	order    []string // table names in snapshot order
	commands [256]*Command
	triggers map[string]tableTriggers
	// onRestore holds the OnRestore hooks, in module order.
	onRestore []func(*WriteTxn, RestoreSources) error
}

// tableTriggers are a table's triggers, in module order.
type tableTriggers struct{ onDelete, onPut []trigger }

type trigger struct {
	name string
	run  func(tx *WriteTxn, row any) error
}

func compileSchema(modules []Module) (*schema, error) {
	s := &schema{
		tables:   map[string]Table{},
		triggers: map[string]tableTriggers{},
	}
	var declared []*TableSchema
	for _, m := range append([]Module{builtinModule()}, modules...) {
		for _, t := range m.Tables {
			name := t.Schema.Name
			if _, ok := s.tables[name]; ok {
				return nil, fmt.Errorf("module %s: table %q is already declared", m.Name, name)
			}
			s.tables[name] = t
			declared = append(declared, t.Schema)
			s.order = append(s.order, name)
		}
		for _, c := range m.Commands {
			if old := s.commands[c.Type]; old != nil {
				return nil, fmt.Errorf("module %s: command type %d is both %s and %s", m.Name, c.Type, old.Name, c.Name)
			}
			s.commands[c.Type] = &c
		}
		if m.OnRestore != nil {
			s.onRestore = append(s.onRestore, m.OnRestore)
		}
		for _, t := range m.Triggers {
			triggers := s.triggers[t.Table]
			if t.OnDelete != nil {
				triggers.onDelete = append(triggers.onDelete, trigger{t.Name, t.OnDelete})
			}
			if t.OnPut != nil {
				triggers.onPut = append(triggers.onPut, trigger{t.Name, t.OnPut})
			}
			s.triggers[t.Table] = triggers
		}
	}
	for table := range s.triggers {
		if _, ok := s.tables[table]; !ok {
			return nil, fmt.Errorf("trigger on table %q, which no module declares", table)
		}
	}
	var err error
	s.compiled, err = tables.Compile(declared)
	return s, err
}

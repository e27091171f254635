package state_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/server/fsm"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// A server reads the log and the snapshots that every earlier version wrote. Each resource has samples in its directory
// testdata/format: a file for each command, by number and name, and for each table of a snapshot. A sample has three
// parts:
//
//	command 10 kv.applyChange     what it is
//	Key = "Key"              what its fields were, by their names in Go
//	data hqFv…               the bytes
//
// Goldens are added and never changed. Those for new commands, tables and fields are written by
//
//	go test ./internal/state -run TestEverythingWrittenHasAGolden -write
var write = flag.Bool("write", false, "add goldens for commands, tables and fields that have none; existing goldens stay as they are")

// formatDir returns the directory with the samples of a module, which has the name of its package.
func formatDir(module string) string { return filepath.Join("testdata/format", module) }

// record is a command or a table, as the current code writes and reads it.
type record struct {
	header string
	module string
	// sample returns the encoding of an instance with every field set.
	sample func(t *testing.T) []byte
	// read returns the fields that the bytes hold.
	read func(t *testing.T, data []byte) ([]string, error)
}

func TestEarlierVersionsAreRead(t *testing.T) {
	t.Parallel()
	known := map[string]record{}
	for _, r := range allRecords() {
		known[r.header] = r
	}
	for _, g := range readGoldens(t) {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			r, ok := known[g.header]
			if !ok {
				t.Fatalf("there is no %q any more, but existing clusters have it in their logs or snapshots: their servers would lose or misread that data. "+
					"A command keeps its number and its name, and a table its name; a new command gets a new number and a new golden", g.header)
			}
			got, err := r.read(t, g.data)
			if err != nil {
				t.Fatalf("%s as an earlier version wrote it does not decode: %v. The servers of existing clusters would not read their data. "+
					"A field keeps its type and its name in the encoding; a new field gets a new name", g.header, err)
			}
			for _, want := range g.fields {
				if !slices.Contains(got, want) {
					t.Errorf("%s as an earlier version wrote it has %s, and today's code reads\n%s\nThe servers of existing clusters would lose or misread that field. "+
						"A field keeps its type and its name in the encoding; if only its name in Go has changed, change that in the golden",
						g.header, want, strings.Join(got, "\n"))
				}
			}
		})
	}
}

func TestEverythingWrittenHasAGolden(t *testing.T) {
	t.Parallel()
	covered := map[string][]string{} // field names by record header
	for _, g := range readGoldens(t) {
		for _, f := range g.fields {
			covered[g.header] = append(covered[g.header], fieldName(f))
		}
	}
	for _, r := range allRecords() {
		data := r.sample(t)
		fields, err := r.read(t, data)
		if err != nil {
			t.Fatalf("%s does not decode: %v", r.header, err)
		}
		var fresh []string
		for _, f := range fields {
			if name := fieldName(f); !slices.Contains(covered[r.header], name) {
				fresh = append(fresh, name)
			}
		}
		switch {
		case len(fresh) == 0:
		case *write:
			addGolden(t, r.module, golden{header: r.header, fields: fields, data: data})
		default:
			t.Errorf("no golden of %s has %s: later versions must read that, so add a golden: go test ./internal/state -run %s -write",
				r.header, strings.Join(fresh, ", "), t.Name())
		}
	}
}

// TestNewCommandsWaitForOlderServers checks that only the commands of the first versions may be sent to
// servers of any version.
func TestNewCommandsWaitForOlderServers(t *testing.T) {
	t.Parallel()
	first := strings.Fields(`autopilot.change ca.change ca.install ca.prune ca.take catalog.deregister catalog.forget catalog.register
		coordinate.update kv.change kv.reap`)
	for _, m := range state.Modules() {
		for _, c := range m.Commands {
			if c.Format == 0 && !slices.Contains(first, c.Name) {
				t.Errorf("servers of earlier versions would receive the command %s, which they do not know: add .WithFormat(N) to it, "+
					"where N is the log format of the next version: the highest one of the released commands, plus 1", c.Name)
			}
		}
	}
}

func allRecords() []record { return append(commandRecords(), tableRecords()...) }

// commandRecords returns the commands of the log; the bytes are the body of an entry.
func commandRecords() []record {
	var all []record
	for _, m := range state.Modules() {
		for _, c := range m.Commands {
			all = append(all, record{
				header: fmt.Sprintf("command %d %s", c.Type, c.Name),
				module: m.Name,
				sample: func(t *testing.T) []byte {
					body := c.New()
					fillFields(t, "", reflect.ValueOf(body).Elem(), new(int))
					data, err := codec.Encode(body)
					if err != nil {
						t.Fatal(err)
					}
					return data
				},
				read: func(_ *testing.T, data []byte) ([]string, error) {
					body := c.New()
					err := codec.Decode(data, body)
					return listNonZeroFields("", reflect.ValueOf(body).Elem()), err
				},
			})
		}
	}
	return all
}

// tableRecords returns the tables of the state; the bytes are a whole snapshot with one row.
func tableRecords() []record {
	var all []record
	for _, m := range state.Modules() {
		for _, table := range m.Tables {
			all = append(all, record{
				header: "table " + table.Schema.Name,
				module: m.Name,
				sample: func(t *testing.T) []byte { return snapshotWithOneRow(t, table) },
				read:   readSnapshot,
			})
		}
	}
	return all
}

// snapshotWithOneRow returns the snapshot of a state that has only one row, with every field set.
func snapshotWithOneRow(t *testing.T, table store.Table) []byte {
	t.Helper()
	const typePut = 255
	row := table.New()
	fillFields(t, "", reflect.ValueOf(row).Elem(), new(int))
	put := store.Module{Name: "test", Commands: []store.Command{{Type: typePut, Name: "test.put", Apply: func(tx *store.WriteTxn, _ []byte) (any, error) {
		return nil, tx.Put(table.Schema.Name, row)
	}}}}
	m := fsm.New(storetest.Open(t, append(state.Modules(), put)...))
	if err := m.Apply(&raft.Log{Index: 1 << 40, Type: raft.LogCommand, Data: []byte{typePut}}); err != nil {
		t.Fatal(err)
	}
	snapshot, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var out memorySink
	if err := snapshot.Persist(&out); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// memorySink is a snapshot sink in memory.
type memorySink struct{ bytes.Buffer }

func (*memorySink) ID() string    { return "test" }
func (*memorySink) Close() error  { return nil }
func (*memorySink) Cancel() error { return nil }

// readSnapshot restores a snapshot and returns the fields of all rows, and the applied index.
func readSnapshot(t *testing.T, data []byte) ([]string, error) {
	db := storetest.Open(t, state.Modules()...)
	m := fsm.New(db)
	if err := m.Restore(io.NopCloser(bytes.NewReader(data))); err != nil {
		return nil, err
	}
	fields := []string{fmt.Sprint("applied = ", m.AppliedIndex())}
	names := []string{"indexes"} // the store's own table
	for _, module := range state.Modules() {
		for _, table := range module.Tables {
			names = append(names, table.Schema.Name)
		}
	}
	tx, _ := db.Read()
	for _, name := range names {
		rows, err := tx.Get(name, store.IndexID)
		if err != nil {
			return nil, err
		}
		for row := rows.Next(); row != nil; row = rows.Next() {
			fields = append(fields, listNonZeroFields(name, reflect.ValueOf(row).Elem())...)
		}
	}
	return fields, nil
}

// fillFields recursively gives every field of v a distinct value. Numbers are at the limit of their range, so that a
// narrower type, or one with different signedness, cannot hold them.
func fillFields(t *testing.T, path string, v reflect.Value, n *int) {
	t.Helper()
	*n++
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillFields(t, path, v.Elem(), n)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("msg") == "-" {
				continue // not encoded
			}
			fillFields(t, joinFieldPath(path, v.Type().Field(i).Name), v.Field(i), n)
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillFields(t, "key", key, n)
		fillFields(t, path, value, n)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(path))
			return
		}
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(t, path, v.Index(0), n)
	case reflect.String:
		v.SetString(path)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(math.MinInt64>>(64-v.Type().Bits()) + int64(*n))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(math.MaxUint64>>(64-v.Type().Bits()) - uint64(*n))
	case reflect.Float64:
		v.SetFloat(float64(*n) + 0.1)
	default:
		t.Fatalf("%s is a %v: let fill and fieldsOf know that type", path, v.Type())
	}
}

// listNonZeroFields recursively lists the nonzero fields of v, as "name = value".
func listNonZeroFields(path string, v reflect.Value) []string {
	if v.IsZero() {
		return nil
	}
	var fields []string
	switch v.Kind() {
	case reflect.Pointer:
		return listNonZeroFields(path, v.Elem())
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("msg") == "-" {
				continue
			}
			fields = append(fields, listNonZeroFields(joinFieldPath(path, v.Type().Field(i).Name), v.Field(i))...)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			fields = append(fields, listNonZeroFields(fmt.Sprintf("%s[%v]", path, key), v.MapIndex(key))...)
		}
		slices.Sort(fields)
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return []string{fmt.Sprintf("%s = %q", path, v.Bytes())}
		}
		for i := range v.Len() {
			fields = append(fields, listNonZeroFields(fmt.Sprintf("%s[%d]", path, i), v.Index(i))...)
		}
	case reflect.String:
		return []string{fmt.Sprintf("%s = %q", path, v.String())}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return []string{fmt.Sprintf("%s = %d", path, v.Int())} // a duration is a number, too
	default:
		return []string{fmt.Sprintf("%s = %v", path, v)}
	}
	return fields
}

func joinFieldPath(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

func fieldName(field string) string {
	name, _, _ := strings.Cut(field, " = ")
	return name
}

// golden is a file of testdata/format.
type golden struct {
	name   string
	header string
	fields []string
	data   []byte
}

func readGoldens(t *testing.T) []golden {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(formatDir("*"), "*.txt"))
	if err != nil {
		t.Fatal(err)
	}
	var all []golden
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		encoded, ok := strings.CutPrefix(lines[len(lines)-1], "data ")
		data, err := base64.StdEncoding.DecodeString(encoded)
		if !ok || err != nil {
			t.Fatalf("%s does not end with a line of data: %v; restore it from the history", file, err)
		}
		all = append(all, golden{filepath.Base(file), lines[0], lines[1 : len(lines)-1], data})
	}
	return all
}

// addGolden writes a golden into a file that does not exist yet.
func addGolden(t *testing.T, module string, g golden) {
	t.Helper()
	words := strings.Fields(g.header)
	text := strings.Join(slices.Concat([]string{g.header}, g.fields, []string{"data " + base64.StdEncoding.EncodeToString(g.data)}), "\n") + "\n"
	if err := os.MkdirAll(formatDir(module), 0o755); err != nil {
		t.Fatal(err)
	}
	for n := 1; ; n++ {
		file := filepath.Join(formatDir(module), fmt.Sprintf("%s-%s-%d.txt", words[0], words[len(words)-1], n))
		f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err == nil {
			_, err = f.WriteString(text)
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s is new: commit it", file)
		return
	}
}

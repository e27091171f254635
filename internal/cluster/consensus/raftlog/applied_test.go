package raftlog

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAppliedIndexAfterARestart(t *testing.T) {
	t.Parallel()
	note := func(t *testing.T, d *Disk, index uint64) {
		t.Helper()
		if err := d.RecordApplied(index); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name string
		do   func(t *testing.T, d *Disk)
		// cut simulates a power failure: the mark's newest slot is lost.
		cut  bool
		want uint64
	}{
		{"never noted", func(*testing.T, *Disk) {}, false, 0},
		{"all of the log", func(t *testing.T, d *Disk) { note(t, d, 20) }, false, 20},
		{"part of the log", func(t *testing.T, d *Disk) { note(t, d, 17) }, false, 17},
		{"the index never falls", func(t *testing.T, d *Disk) { note(t, d, 17); note(t, d, 3) }, false, 17},
		{"more was stored", func(t *testing.T, d *Disk) { note(t, d, 20); appendEntries(t, d, 21, 30, 1) }, false, 20},
		{"behind a snapshot", func(t *testing.T, d *Disk) {
			note(t, d, 20)
			if err := d.RecordSnapshot(500, 1); err != nil {
				t.Fatal(err)
			}
			if err := d.DeleteRange(1, 20); err != nil {
				t.Fatal(err)
			}
		}, false, 20},
		{"the log was cut below it", func(t *testing.T, d *Disk) {
			note(t, d, 20)
			if err := d.DeleteRange(11, 20); err != nil {
				t.Fatal(err)
			}
		}, false, 10},
		{"a power cut after a flush", func(t *testing.T, d *Disk) {
			note(t, d, 17)
			if err := d.Sync(); err != nil {
				t.Fatal(err)
			}
		}, true, 0},
		{"a power cut before an entry's flush", func(t *testing.T, d *Disk) { note(t, d, 20); appendEntries(t, d, 21, 21, 1) }, true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			d := mustOpen(t, dir)
			setTerm(t, d, 1)
			appendEntries(t, d, 1, 20, 1)
			c.do(t, d)
			newest := int64(d.mark.seq%2) * markSlotGap
			left := t.TempDir() // the files after kill -9
			if err := os.CopyFS(left, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			closeDisk(t, d)
			if c.cut {
				f, err := os.OpenFile(filepath.Join(left, markName), os.O_WRONLY, 0)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := f.WriteAt(make([]byte, markSlotSize), newest); err != nil {
					t.Fatal(err)
				}
				if err := f.Close(); err != nil {
					t.Fatal(err)
				}
			}
			again := mustOpen(t, left)
			defer closeDisk(t, again)
			if got := again.AppliedIndex(); got != c.want {
				t.Errorf("applied up to %d, want %d", got, c.want)
			}
		})
	}
}

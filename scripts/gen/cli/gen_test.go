package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
)

const reference = "../../../docs/reference/cli"

// TestReferenceIsCurrent fails when a command changed and the pages did not.
func TestReferenceIsCurrent(t *testing.T) {
	want := renderAllPages(newRootCommand())
	files, err := filepath.Glob(filepath.Join(reference, "*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if _, ok := want[filepath.Base(f)]; !ok {
			t.Errorf("%s is a page of no command; run go generate ./scripts/gen/cli", f)
		}
	}
	for name, text := range want {
		got, err := os.ReadFile(filepath.Join(reference, name))
		if err != nil {
			t.Errorf("%v; run go generate ./scripts/gen/cli", err)
			continue
		}
		if d := cmp.Diff(string(got), text); d != "" {
			t.Errorf("%s is stale (- file, + tree); run go generate ./scripts/gen/cli\n%s", name, d)
		}
	}
}

func TestManPages(t *testing.T) {
	dir := t.TempDir()
	if err := writeManPages(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ctl.1", "ctl-kv-get.1", "ctl-operator-raft-list-peers.1", "ctl-context-use.1"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || !strings.Contains(string(text), ".SH NAME") || !strings.Contains(string(text), ".SH EXAMPLE") {
			t.Errorf("%s: %v\n%s", name, err, text)
		}
	}
}

// TestManPageKeepsTables checks one page completely: lines of tables stay lines, and options are shown
// with the names of their values, not with empty defaults.
func TestManPageKeepsTables(t *testing.T) {
	cmd := &cobra.Command{Use: "wait [options] CONDITION", Short: "Wait", Long: "Wait for:\n\n  leader   a leader\n  .x\\y    dots\n\nThen exit.", Example: "wait leader", Run: func(*cobra.Command, []string) {}}
	cmd.Flags().Duration("timeout", time.Minute, "give up after this `TIME`")
	cmd.Flags().BoolP("all", "a", false, "wait for all")
	want := `.TH "WAIT" "1" "" "ctl" "ctl manual"
.nh
.ad l
.SH NAME
wait \- Wait
.SH SYNOPSIS
\fBwait\fR [options] CONDITION
.SH DESCRIPTION
Wait for:
.PP
.in 2n
.nf
leader   a leader
\&.x\ey    dots
.fi
.in
.PP
Then exit.
.SH EXAMPLE
.nf
wait leader
.fi
.SH COMMAND OPTIONS
.TP
\fB\-a\fR, \fB\-\-all\fR
wait for all
.TP
\fB\-\-timeout\fR \fITIME\fR
give up after this TIME (default 1m0s)
`
	if d := cmp.Diff(manPage(cmd), want); d != "" {
		t.Errorf("page (- got, + want):\n%s", d)
	}
}

func TestCompletionScripts(t *testing.T) {
	dir := t.TempDir()
	if err := writeCompletions(dir); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"ctl.bash", "_ctl", "ctl.fish"} {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !strings.Contains(string(text), "__complete") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWriteReplacesThePages(t *testing.T) {
	dir := t.TempDir()
	old := filepath.Join(dir, "ctl-gone.md")
	if err := os.WriteFile(old, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := writePages(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(old); !os.IsNotExist(err) {
		t.Errorf("the page of a deleted command still exists: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, "ctl-kv-get.md")); err != nil {
		t.Error(err)
	}
}

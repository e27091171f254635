package tui

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

func TestCopyNamesClipboard(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clipboard")
	for _, c := range []struct {
		name    string
		command []string
		shows   string
		want    string // content of the desktop clipboard
	}{
		{"the terminal alone", nil, "Copied value of greeting to the terminal clipboard (OSC 52): hello", ""},
		{"a program as well", []string{"/bin/sh", "-c", `cat >"$0"`, file}, "Copied value of greeting via sh and OSC 52: hello", "hello\nworld"},
		{"a program that fails", []string{"/bin/sh", "-c", "exit 3"}, "to the terminal clipboard only (OSC 52): sh: exit status 3", ""},
		{"a program that is gone", []string{"/nowhere/xclip"}, "to the terminal clipboard only (OSC 52): xclip: ", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "kv/greeting")
			d.c.Clipboard = c.command
			d.press("c")
			d.assertShows(c.shows)
			if d.copied != "hello\nworld" {
				t.Errorf("the terminal has %q", d.copied)
			}
			if c.want == "" {
				return
			}
			if got, err := os.ReadFile(file); err != nil || string(got) != c.want {
				t.Errorf("the program has %q, %v", got, err)
			}
		})
	}
}

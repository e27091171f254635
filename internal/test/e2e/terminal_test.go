package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// tmuxKeys maps key names in scripts to their tmux names, where these differ.
var tmuxKeys = map[string]string{
	"enter": "Enter", "esc": "Escape", "space": "Space", "tab": "Tab", "up": "Up", "down": "Down", "left": "Left", "right": "Right",
	"end": "End", "home": "Home", "backspace": "BSpace",
}

const screenPollInterval = 50 * time.Millisecond

// runTmux runs a command on the script's own tmux server.
func runTmux(ts *testscript.TestScript, args ...string) (string, error) {
	cmd := exec.Command("tmux", append([]string{"-S", ts.MkAbs("tmux"), "-f", "/dev/null"}, args...)...)
	cmd.Dir = ts.MkAbs(".")
	for _, name := range []string{"PATH", "HOME", "CTL_HTTP_ADDR", "EDITOR", "GORACE", "CTL", "A1", "A2", "A3", "A4"} {
		cmd.Env = append(cmd.Env, name+"="+ts.Getenv(name))
	}
	cmd.Env = append(cmd.Env, "LANG=C.UTF-8", "TERM=xterm-256color")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// cmdTerminal runs ctl on a terminal of the given size. The terminal stays open after ctl exits, so that a script can
// check its final state.
func cmdTerminal(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "terminal COLUMNSxLINES ARGS...")
	startInTerminal(ts, args[0], ts.Getenv("CTL")+" "+strings.Join(args[1:], " ")+`; echo "ended with $?"; exec cat`)
}

// cmdShell runs a shell, or any other command, on a terminal of the given size.
func cmdShell(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "shell COLUMNSxLINES PROGRAM ARGS...")
	startInTerminal(ts, args[0], "exec "+strings.Join(args[1:], " "))
}

func startInTerminal(ts *testscript.TestScript, size, line string) {
	columns, lines, ok := strings.Cut(size, "x")
	if !ok {
		ts.Fatalf("%q is no size such as 120x40", size)
	}
	ts.Defer(func() { _, _ = runTmux(ts, "kill-server") }) // may have exited
	// Unless exit-empty is off, the tmux server could exit with the previous session after it has accepted the new one.
	out, err := runTmux(ts, "new-session", "-d", "-x", columns, "-y", lines, line, ";", "set-option", "-s", "exit-empty", "off")
	if err != nil {
		ts.Fatalf("tmux: %v: %s", err, out)
	}
}

// cmdPress presses keys by their names, and types all other text.
func cmdPress(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "press KEY...")
	for _, key := range args {
		send := []string{"send-keys", "-l", "--", key}
		if name, ok := tmuxKeys[key]; ok {
			send = []string{"send-keys", name}
		} else if rest, ok := strings.CutPrefix(key, "ctrl+"); ok {
			send = []string{"send-keys", "C-" + rest}
		}
		if out, err := runTmux(ts, send...); err != nil {
			ts.Fatalf("tmux: %v: %s", err, out)
		}
	}
}

// cmdResize changes the size of the terminal.
func cmdResize(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "resize COLUMNS LINES")
	if out, err := runTmux(ts, "resize-window", "-x", args[0], "-y", args[1]); err != nil {
		ts.Fatalf("tmux: %v: %s", err, out)
	}
}

// cmdScreenshot writes the terminal's contents into the dashboard tour, after the comment with the screenshot's name.
// Without -pictures it only checks that the comment exists.
func cmdScreenshot(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "picture NAME")
	screen, err := runTmux(ts, "capture-pane", "-p")
	if err != nil {
		ts.Fatalf("tmux: %v: %s", err, screen)
	}
	data, err := os.ReadFile(dashboardTourPath)
	ts.Check(err)
	before, rest, ok := strings.Cut(string(data), "<!-- picture "+args[0]+" -->\n```text\n")
	_, after, closed := strings.Cut(rest, "```\n")
	if !ok || !closed {
		ts.Fatalf("%s has no place for the picture %s", dashboardTourPath, args[0])
	}
	if !*updateScreenshots {
		return
	}
	for i := 1; i <= 4; i++ {
		// Addresses differ between runs. Example addresses of the same length keep the columns aligned.
		at := ts.Getenv("A" + strconv.Itoa(i))
		screen = strings.ReplaceAll(screen, at, exampleAddressPrefixes[len(at)]+strconv.Itoa(i))
	}
	lines := strings.Split(strings.TrimRight(screen, "\n"), "\n")
	for i, l := range lines {
		lines[i] = strings.TrimRight(l, " ")
	}
	text := before + "<!-- picture " + args[0] + " -->\n```text\n" + strings.Join(lines, "\n") + "\n```\n" + after
	ts.Check(os.WriteFile(dashboardTourPath, []byte(text), 0o644))
}

// exampleAddressPrefixes holds an example address, without its last digit, for each length.
var exampleAddressPrefixes = map[int]string{9: "10.0.0.1", 10: "10.0.10.1", 11: "10.10.10.1", 12: "10.10.10.10", 13: "10.10.100.10", 14: "10.100.100.10", 15: "172.100.100.10"}

// dashboardTourPath is the page with the screenshots.
const dashboardTourPath = "../../../docs/tutorials/dashboard.md"

var updateScreenshots = flag.Bool("pictures", false, "update the pictures in the tour of the dashboard")

// cmdShows waits until the terminal shows all texts or, with !, none of them.
func cmdShows(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, false, args, 1, "[!] shows TEXT...")
	var screen string
	defer func() { ts.Logf("%s", screen) }()
	poll(ts, "shows "+strings.Join(args, ", "), screenPollInterval, func() error {
		var err error
		if screen, err = runTmux(ts, "capture-pane", "-p"); err != nil {
			return fmt.Errorf("tmux: %w: %s", err, screen)
		}
		for _, text := range args {
			if strings.Contains(screen, text) == neg {
				return errors.New("the terminal shows\n" + screen)
			}
		}
		return nil
	})
}

package e2e

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var (
	update     = flag.Bool("update", false, "rewrite the scripts' expected output")
	ctlDirFlag = flag.String("ctl", "", "directory of the ctl program to test; empty builds it")
)

// addresses reserves loopback addresses for all tests of this package.
var addresses agentproc.Allocator

// waitTimeout bounds every wait of a script.
const waitTimeout = 60 * time.Second

// scriptsPerCPU is the number of scripts that run in parallel per CPU, unless -parallel is set. They mostly wait for
// gossip and elections.
const scriptsPerCPU = 2

func TestMain(m *testing.M) {
	flag.Parse()
	chosen := false
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "test.parallel" })
	if !chosen {
		if err := flag.Set("test.parallel", strconv.Itoa(scriptsPerCPU*runtime.GOMAXPROCS(0))); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	os.Exit(m.Run())
}

// binaryDir returns the directory of the binary under test. Without -ctl it builds the binary.
func binaryDir(t *testing.T) string {
	t.Helper()
	if *ctlDirFlag != "" {
		return *ctlDirFlag
	}
	dir := t.TempDir()
	if _, err := agentproc.Build(t.Context(), dir, ""); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestScripts(t *testing.T) {
	t.Parallel()
	runScriptTree(t, "testdata/script")
}

// TestIntegrationScripts runs the scripts that use a terminal.
func TestIntegrationScripts(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"tmux", "zsh", "fish"} {
		testenv.RequireProgram(t, name)
	}
	runScriptTree(t, "testdata/terminal")
}

// runScriptTree runs the scripts in each subdirectory of root.
func runScriptTree(t *testing.T, root string) {
	t.Helper()
	binDir := binaryDir(t)
	if err := agentproc.CanListen(addresses.Loopback(1)[0]); err != nil {
		t.Fatalf("scripts need the whole loopback block 127.0.0.0/8: %v", err)
	}
	dirs, err := filepath.Glob(root + "/*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel() // so that the scripts in all directories run in parallel
			runScripts(t, dir, binDir)
		})
	}
}

// runScripts runs the scripts in dir with the ctl in binDir.
func runScripts(t *testing.T, dir, binDir string) {
	t.Helper()
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		UpdateScripts:       *update,
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup:               func(env *testscript.Env) error { return setupScriptEnv(env, binDir, &addresses) },
		Condition:           evalCondition,
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"agent": cmdAgent, "start": cmdStart, "halt": cmdHalt, "signal": cmdSignal, "exit": cmdExit, "logged": cmdLogged,
			"ready": cmdReady, "roles": cmdRoles, "eventually": cmdEventually, "clock": cmdClock,
			"http": cmdHTTP, "send": cmdSend, "capture": cmdCapture, "fill": cmdFill, "flip": cmdFlip, "expand": cmdExpand,
			"listen": cmdListen, "dns": cmdDNS, "xds": cmdXDS, "found": cmdFound, "quiet": cmdQuiet,
			"terminal": cmdTerminal, "shell": cmdShell, "press": cmdPress, "shows": cmdShows, "resize": cmdResize, "picture": cmdScreenshot,
		},
	})
}

func setupScriptEnv(env *testscript.Env, binDir string, alloc *agentproc.Allocator) error {
	for i, address := range alloc.Loopback(4) {
		env.Setenv("A"+strconv.Itoa(i+1), address)
	}
	env.Setenv("PATH", binDir+string(os.PathListSeparator)+env.Getenv("PATH"))
	env.Setenv("CTL", filepath.Join(binDir, "ctl"))
	env.Setenv("HOME", env.WorkDir)
	running := &processTable{byName: map[string]*backgroundProcess{}}
	env.Values[processTableKey{}] = running
	env.Values[clockKey{}] = new(time.Time)
	held := &listeners{byAddress: map[string]net.Listener{}}
	env.Values[listenersKey{}] = held
	env.Defer(held.close)
	env.Defer(func() {
		running.mu.Lock()
		defer running.mu.Unlock()
		for _, b := range running.byName {
			_ = b.cmd.Process.Kill() // may have exited
			<-b.exited
		}
	})
	return nil
}

func evalCondition(name string) (bool, error) {
	if name == "root" {
		return os.Geteuid() == 0, nil
	}
	return false, fmt.Errorf("unknown condition %q", name)
}

// checkUsage fails the script if a command has too few arguments or is negated.
func checkUsage(ts *testscript.TestScript, neg bool, args []string, minArgs int, text string) {
	if neg || len(args) < minArgs {
		ts.Fatalf("usage: %s", text)
	}
}

package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"
)

func cmdFill(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "fill FILE SIZE")
	size, err := strconv.Atoi(args[1])
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), bytes.Repeat([]byte("v"), size), 0o600))
}

func cmdFlip(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 2, "flip GLOB OFFSET")
	names, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	if len(names) != 1 {
		ts.Fatalf("%s matches %d files, want one", args[0], len(names))
	}
	at, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	f, err := os.OpenFile(names[0], os.O_RDWR, 0)
	ts.Check(err)
	defer f.Close() // WriteAt already reported any error
	var b [1]byte
	_, err = f.ReadAt(b[:], at)
	ts.Check(err)
	b[0] ^= 1
	_, err = f.WriteAt(b[:], at)
	ts.Check(err)
}

func cmdExpand(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, neg, args, 1, "expand FILE...")
	for _, file := range args {
		text := os.Expand(ts.ReadFile(file), ts.Getenv)
		ts.Check(os.WriteFile(ts.MkAbs(file), []byte(text), 0o600))
	}
}

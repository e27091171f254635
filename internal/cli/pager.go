package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
)

const (
	pagerEnv       = "CTL_PAGER"
	commonPagerEnv = "PAGER"
)

// pagerCommand returns the operator's pager, or "" for none: CTL_PAGER if it is set, even to an
// empty value, else PAGER.
func (f *Factory) pagerCommand() string {
	if !f.Streams.OutTerminal || f.LookupEnv == nil {
		return ""
	}
	command, ok := f.LookupEnv(pagerEnv)
	if !ok {
		command, _ = f.LookupEnv(commonPagerEnv)
	}
	if command == "cat" {
		return ""
	}
	return command
}

// writePaged shows the output of write in the user's pager if it does not fit on the terminal. Otherwise, or if the
// pager fails, it writes the output directly. It buffers the whole text, so do not use it for streams.
func (f *Factory) writePaged(write func(io.Writer)) error {
	command := f.pagerCommand()
	if command == "" {
		write(f.Streams.Out)
		return nil
	}
	var text bytes.Buffer
	write(&text)
	height := f.Streams.Height()
	if height == 0 || bytes.Count(text.Bytes(), []byte("\n")) < height {
		_, err := f.Streams.Out.Write(text.Bytes())
		return err
	}
	shell := []string{"sh", "-c"}
	if runtime.GOOS == "windows" {
		shell = []string{"cmd", "/C"}
	}
	// The operator may quit the pager before the end of the text, which breaks the pipe.
	cmd := exec.Command(shell[0], shell[1], command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(text.Bytes()), f.Streams.Out.Raw(), f.Streams.Err.Raw()
	cmd.Env = os.Environ()
	if _, set := os.LookupEnv("LESS"); !set {
		cmd.Env = append(cmd.Env, "LESS=FRX") // exit if the text fits, show color, do not clear the screen
	}
	if err := cmd.Run(); err != nil {
		fmt.Fprintf(f.Streams.Err, "Note: the pager %q (%s or %s) failed: %v\n", command, pagerEnv, commonPagerEnv, err)
		_, err := f.Streams.Out.Write(text.Bytes())
		return err
	}
	return nil
}

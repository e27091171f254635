package cli

import (
	"errors"
	"fmt"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// errorReport is an error as it is shown to the operator.
type errorReport struct {
	Class       string // the failure kind
	Message     string
	Status      int    `json:",omitempty"` // HTTP status of the agent's response
	Address     string `json:",omitempty"` // agent address
	AddressFrom string `json:",omitempty"` // source of the address
	Context     string `json:",omitempty"` // context in use
	Hint        string `json:",omitempty"` // suggestion for the next step
}

func (f *Factory) newErrorReport(err error) errorReport {
	info := f.conn.DescribeFailure(err)
	return errorReport{
		Class: info.Kind.String(), Message: err.Error(), Status: info.Status,
		Address: info.Address, AddressFrom: info.AddressFrom, Context: info.Context, Hint: info.Hint,
	}
}

// print writes the report as text. The message is alone on the first line, unchanged, so that
// scripts that search for Consul's texts find them.
func (r errorReport) print(s *iostreams.Streams) {
	tone := iostreams.Plain
	if s.ColorErr() {
		tone = iostreams.Bad
	}
	s.Err.WriteColored(tone, r.Message)
	fmt.Fprintln(s.Err)
	if r.Hint == "" {
		return
	}
	if r.Address != "" {
		from := "from " + r.AddressFrom
		if r.AddressFrom == "default" {
			from = "the default"
		}
		fmt.Fprintf(s.Err, "Agent address: %s (%s)\n", r.Address, from)
	}
	fmt.Fprintln(s.Err, r.Hint)
}

// ReportError writes err to stderr. It is for commands that continue after an error; other commands return the error
// instead.
func (f *Factory) ReportError(cmd *cobra.Command, err error) {
	r := f.newErrorReport(err)
	if wantsJSONErrors(cmd) {
		// If standard error fails, there is no other place to report it.
		_ = WriteJSON(f.Streams.Err, r)
		return
	}
	r.print(f.Streams)
}

// reportAndExitCode reports the error that cmd returned and returns its exit code.
func (f *Factory) reportAndExitCode(cmd *cobra.Command, err error) int {
	f.Streams.Out.Flush()
	f.Streams.Err.Flush()
	var e *exitError
	isExitError := errors.As(err, &e)
	if err != nil && !(isExitError && e.err == nil) {
		f.ReportError(cmd, err)
	}
	if isExitError && e.help != nil && !wantsJSONErrors(cmd) {
		fmt.Fprintln(f.Streams.Err)
		if e.help.HasSubCommands() {
			writeHelp(f.Streams.Err, e.help)
		} else {
			fmt.Fprintf(f.Streams.Err, "Usage: %s\nRun `%s -h` for examples and flags.\n", UsageLine(e.help), e.help.CommandPath())
		}
	}
	if isExitError && e.group != nil && !wantsJSONErrors(cmd) {
		fmt.Fprintf(f.Streams.Err, "\nRun `%s -h` to list the commands.\n", e.group.CommandPath())
	}
	if f.conn.Incomplete() {
		fmt.Fprintln(f.Streams.Err, "Results filtered by ACLs: the token lacks permission to read some of them. Run `ctl acl "+
			"explain RESOURCE:ACCESS NAME` to check a permission.")
	}
	if err == nil {
		err = f.Streams.Out.Err()
		if err != nil {
			f.ReportError(cmd, fmt.Errorf("write to standard output: %w; the command completed, but its output is incomplete", err))
		}
	}
	code := ExitCode(err)
	if code == ExitError && f.detailedExitCodesEnabled(cmd) && !isExitError {
		code = f.conn.DescribeFailure(err).Kind.ExitCode()
	}
	if code == ExitError && cmd != nil && cmd.Annotations[comparisonKey] != "" && !errors.Is(err, ErrReported) {
		return exitComparisonFailed
	}
	return code
}

const exitComparisonFailed = 2

func wantsJSONErrors(cmd *cobra.Command) bool {
	if cmd == nil {
		return false
	}
	f := cmd.Flags().Lookup(formatFlag)
	if f == nil {
		return false
	}
	o, ok := f.Value.(*Output)
	return ok && o.isMachineReadable()
}

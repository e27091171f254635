package cmd

import (
	"os"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// TestConsulFlags checks that every command of Consul exists, and that each of its flags is accepted in all the forms
// of Go's flag syntax.
func TestConsulFlags(t *testing.T) {
	data, err := os.ReadFile("testdata/consul-flags.txt")
	if err != nil {
		t.Fatal(err)
	}
	const httpFlags = "ca-file= ca-path= client-cert= client-key= http-addr= tls-server-name= token= token-file="
	root := newTree()
	for line := range strings.Lines(string(data)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		path, flags, _ := strings.Cut(line, ":")
		cmd, rest := argv.FindCommand(root, strings.Fields(path))
		if len(rest) > 0 {
			t.Errorf("command %q not found", path)
			continue
		}
		for flag := range strings.FieldsSeq(strings.Replace(flags, "HTTP", httpFlags, 1)) {
			name, takesValue := strings.CutSuffix(flag, "=")
			if cmd.Flag(name) == nil {
				t.Errorf("%s: flag -%s not found", path, name)
				continue
			}
			for _, dashes := range []string{"-", "--"} {
				args := append(strings.Fields(path), dashes+name)
				if takesValue {
					args = append(args, sampleFlagValue(name, cmd.Flag(name).Value.Type()))
				}
				_, rest := argv.FindCommand(root, argv.JoinBoolValues(root, argv.Rewrite(root, args)))
				if err := cmd.ParseFlags(rest); err != nil || cmd.Flags().NArg() > 0 {
					t.Errorf("%q: error %v, unparsed arguments %q; want neither", args, err, cmd.Flags().Args())
				}
			}
		}
	}
}

func sampleFlagValue(name, valueType string) string {
	switch {
	case name == "format":
		return "json"
	case valueType == "duration":
		return "1s"
	case strings.HasSuffix(name, "meta"):
		return "a=b:c"
	}
	return "1"
}

func TestUnsupportedCommandsNameAlternatives(t *testing.T) {
	for line, want := range map[string]string{
		"exec -node n1 uptime":             "ssh",
		"troubleshoot ports -host x":       "ctl doctor",
		"troubleshoot proxy":               "ctl why",
		"login -aws-auto-bearer-token":     "aws-iam auth method, which is not supported",
		"login -method m -aws-region east": "aws-iam auth method, which is not supported",
	} {
		streams, _, errOut := iostreams.NewForTest("")
		f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }}
		if code := Main(t.Context(), f, strings.Fields(line)); code != 1 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, %q; want 1 and %q", line, code, errOut, want)
		}
	}
}

func TestAutocompleteFlags(t *testing.T) {
	home := t.TempDir()
	file := home + "/.bashrc"
	if err := os.WriteFile(file, []byte("# mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	const installed = "# mine\ncommand -v ctl >/dev/null && source <(ctl completion bash)\n"
	for _, c := range []struct{ flag, want string }{
		{"-autocomplete-install", installed},
		{"-autocomplete-install", installed},
		{"-autocomplete-uninstall", "# mine\n"},
	} {
		streams, _, errOut := iostreams.NewForTest("")
		f := &cli.Factory{Streams: streams, LookupEnv: func(name string) (string, bool) { return home, name == "HOME" }}
		code := Main(t.Context(), f, []string{c.flag})
		if got, err := os.ReadFile(file); code != 0 || string(got) != c.want {
			t.Errorf("%s: exit code %d, %q; .bashrc is %q, %v; want 0 and %q", c.flag, code, errOut, got, err, c.want)
		}
	}
}

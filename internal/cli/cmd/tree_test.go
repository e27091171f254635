package cmd

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/config/cmdline"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func newTree() *cobra.Command {
	streams, _, _ := iostreams.NewForTest("")
	root := New(&cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }, Agent: newFakeAgentCommand})
	argv.Prepare(root)
	return root
}

// newFakeAgentCommand returns a command that has the agent's flags but does nothing.
func newFakeAgentCommand(*cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use: "agent [options]", Short: "Run an agent", Example: "ctl agent -dev",
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	cmdline.Bind(cmd.Flags())
	return cmd
}

// visibleCommands returns every command of the tree that is not hidden.
func visibleCommands(root *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{root}
	for _, c := range root.Commands() {
		if !c.Hidden {
			all = append(all, visibleCommands(c)...)
		}
	}
	return all
}

// TestMissingConsulCommands checks that every command of Consul exists here or has its own
// error message, so that a script does not mistake it for a typing error. The names are those of
// Consul 1.21, without its experimental "resource".
func TestMissingConsulCommands(t *testing.T) {
	for path := range strings.FieldsFuncSeq(`acl,agent,catalog datacenters,catalog nodes,catalog services,
		config write,config read,config list,config delete,connect ca get-config,connect ca set-config,connect proxy,
		connect envoy,connect expose,connect redirect-traffic,debug,event,exec,force-leave,info,intention,join,keygen,
		keyring,kv get,kv put,kv delete,kv export,kv import,leave,lock,login,logout,maint,members,monitor,
		operator autopilot get-config,operator autopilot set-config,operator autopilot state,operator raft list-peers,
		operator raft remove-peer,operator raft transfer-leader,operator usage instances,peering,reload,rtt,services register,
		services deregister,services export,services exported-services,snapshot,tls ca create,tls cert create,
		troubleshoot,validate,version,watch`, func(r rune) bool { return r == ',' || r == '\n' || r == '\t' }) {
		words := strings.Fields(path)
		if _, rest := argv.FindCommand(newTree(), words); len(rest) == 0 {
			continue
		}
		streams, _, errOut := iostreams.NewForTest("")
		f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }, Agent: newFakeAgentCommand}
		code := Main(t.Context(), f, append(words, "-o", "json"))
		if !strings.Contains(errOut.String(), "this is a Consul command that ctl does not implement yet") || code != 127 && len(words) == 1 || code == 0 {
			t.Errorf("%s: exit code %d, %.120q", path, code, errOut)
		}
	}
}

// TestCommandList compares all commands, and what they do, with testdata/commands.txt, so that none
// changes without notice. Write new ones with go test ./internal/cli/cmd -update, and review them:
// "reads" shows data and changes nothing, "changes" uses Factory.Change.
func TestCommandList(t *testing.T) {
	const file = "testdata/commands.txt"
	var lines []string
	for _, c := range visibleCommands(newTree()) {
		line := c.CommandPath()
		switch {
		case c.HasSubCommands():
		case cli.ChangesCluster(c) || cli.ChangesFiles(c):
			line += ": changes"
		case c.Flags().Lookup("format") != nil:
			line += ": reads"
		}
		lines = append(lines, line)
	}
	got := strings.Join(lines, "\n") + "\n"
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("commands differ from %s; if that is right, write it with -update (- want, + got):\n%s", file, d)
	}
}

// TestHelp checks the required parts and the width of every help text.
func TestHelp(t *testing.T) {
	for _, c := range visibleCommands(newTree()) {
		t.Run(c.CommandPath(), func(t *testing.T) {
			if c.Short == "" || strings.HasSuffix(c.Short, ".") {
				t.Errorf("short description %q", c.Short)
			}
			if !c.HasSubCommands() && c.Parent().Name() != "completion" && c.Name() != "help" && !c.HasExample() {
				t.Error("no example")
			}
			if n := len(slices.Collect(strings.Lines(c.Example))); c.HasSubCommands() && (n < 2 || n > 6) {
				t.Errorf("%d examples of a group, want 2 to 6", n)
			}
			streams, out, _ := iostreams.NewForTest("")
			f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }, Agent: newFakeAgentCommand}
			args := append(strings.Fields(c.CommandPath())[1:], "-h")
			if code := f.Run(t.Context(), New(f), args); code != 0 {
				t.Errorf("-h exits %d", code)
			}
			examples, usage := strings.Index(out.String(), "\nExamples:\n"), strings.Index(out.String(), "\nUsage:\n")
			if c.HasExample() && (examples < 0 || examples > usage) {
				t.Error("the examples are not in front of the usage")
			}
			for line := range strings.Lines(out.String()) {
				if len(line) >= 80+len("\n") {
					t.Errorf("line of %d characters: %s", len(line)-1, line)
				}
			}
		})
	}
}

// TestRootHelp checks that ctl -h lists every command exactly once, and fits on one screen.
func TestRootHelp(t *testing.T) {
	streams, out, _ := iostreams.NewForTest("")
	f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }, Agent: newFakeAgentCommand}
	Main(t.Context(), f, []string{"-h"})
	if got, limit := strings.Count(out.String(), "\n"), 42; got > limit {
		t.Errorf("ctl -h has %d lines, want at most %d:\n%s", got, limit, out)
	}
	var got, want []string
	for _, m := range regexp.MustCompile(`(?m)^.{12}  (?:Also: (.+)|([a-z-]+)  +[A-Z].*)$`).FindAllStringSubmatch(out.String(), -1) {
		got = append(got, strings.Split(m[1]+m[2], ", ")...)
	}
	for _, c := range newTree().Commands() {
		if c.IsAvailableCommand() {
			want = append(want, c.Name())
		}
	}
	slices.Sort(got)
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("commands in ctl -h; add new ones to helpGroups (- want, + got):\n%s", d)
	}
}

// TestExamplesParse parses the flags of every command line that the
// help texts show.
func TestExamplesParse(t *testing.T) {
	for _, c := range visibleCommands(newTree()) {
		for line := range strings.Lines(c.Example) {
			for _, part := range strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune("|<>()&#\n", r) }) {
				words := strings.Fields(strings.ReplaceAll(part, `"`, ""))
				if len(words) < 2 || words[0] != "ctl" {
					continue
				}
				t.Run(part, func(t *testing.T) { checkFlagsParse(t, words[1:]) })
			}
		}
	}
}

// TestConsulCommandLines parses command lines as users of Consul write them.
func TestConsulCommandLines(t *testing.T) {
	for _, line := range []string{
		"agent -dev",
		"agent -config-dir /etc/consul.d -config-file=extra.json",
		"agent -server -disable-host-node-id -bind=127.0.0.2 -bootstrap-expect=3 -client=0.0.0.0 -ui",
		"agent -retry-join 127.0.0.2 -retry-join provider=x -node-meta rack:r1 -node -dc1",
		"agent -data-dir=/tmp/c -encrypt abc= -log-level=debug -raft-protocol 3 -dns-port -1",
		"members",
		"members -detailed",
		"members -status=alive -wan",
		"members -http-addr=127.0.0.1:8500 -token=abc",
		"kv put foo bar",
		"kv put -cas -modify-index=844 redis/config/connections 10",
		"kv put -acquire -session=abc lock @file",
		"kv put -base64 -flags=42 foo aGk=",
		"kv put foo -",
		"kv get -detailed redis/config/minconns",
		"kv get -recurse -separator=: redis",
		"kv get -keys redis/config",
		"kv get --datacenter=dc2 --stale foo",
		"kv delete -recurse foo",
		"kv export vault/",
		"kv import @values.json",
		"kv import -prefix=sub/ -",
		"join -wan 10.0.0.1",
		"leave -token abc",
		"force-leave -prune node1",
		"force-leave node1 -prune -wan",
		"info -http-addr unix:///run/consul.sock",
		"monitor -log-level=debug -log-json",
		"operator raft list-peers -stale=true",
		"operator raft remove-peer -address=127.0.0.1:8300",
		"operator raft remove-peer -id=x",
		"operator raft transfer-leader -id=x",
		"operator autopilot get-config -stale",
		"operator autopilot set-config -cleanup-dead-servers=false -last-contact-threshold=1s",
		"operator autopilot state -format=pretty",
		"catalog nodes -service=redis -near=_agent -node-meta=a=b",
		"catalog datacenters -ca-file=ca.pem -client-cert=c.pem -client-key=k.pem -tls-server-name=x",
		"validate -quiet /etc/consul.d",
		"version -format=json",
		"reload -token-file=f",
		"rtt n1 n2",
		"keyring -list",
		"keyring -list-primary -local-only",
		"keyring -install=aGVsbG8= -relay-factor=3",
		"keyring -use aGVsbG8=",
		"keyring -remove aGVsbG8= -relay-factor 3",
		"rtt n1",
		"rtt -wan n1.dc1 n2.dc2",
		"kv get -namespace=default -partition=default foo",
	} {
		t.Run(line, func(t *testing.T) { checkFlagsParse(t, strings.Fields(line)) })
	}
}

func checkFlagsParse(t *testing.T, args []string) {
	t.Helper()
	root := newTree()
	cmd, rest := argv.FindCommand(root, argv.MoveFlagsAfterCommand(root, argv.Rewrite(root, args)))
	if cmd.HasSubCommands() && cmd.CommandPath() != "ctl keyring" { // these work without a subcommand in Consul
		t.Fatalf("%q leads to %q only", args, cmd.CommandPath())
	}
	if err := cmd.ParseFlags(rest); err != nil {
		t.Errorf("%q: %v", args, err)
	}
}

// TestFlagNamesMeanTheSame checks the assumption of argv about flags before a command: whether a
// flag takes a value does not depend on the command. Consul has exceptions, -client and -meta, which are
// never written before their commands.
func TestFlagNamesMeanTheSame(t *testing.T) {
	value := map[string]string{}
	for _, c := range visibleCommands(newTree()) {
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Name == "use" && c.CommandPath() == "ctl keyring" {
				return // the name is Consul's; the flag follows its command
			}
			if f.Name == "client" && c.CommandPath() == "ctl tls cert create" {
				return
			}
			if f.Name == "servers" && c.CommandPath() == "ctl roll" {
				return // it selects the servers; ctl init lists them
			}
			if f.Name == "meta" && strings.HasPrefix(c.CommandPath(), "ctl acl ") {
				return
			}
			kind := "takes a value"
			if f.NoOptDefVal != "" {
				kind = "takes none"
			}
			if was, ok := value[f.Name]; ok && was != kind {
				t.Errorf("--%s of %q %s, elsewhere it %s", f.Name, c.CommandPath(), kind, was)
			}
			value[f.Name] = kind
		})
	}
}

func TestCommandsThatStopFlagsAtFirstArg(t *testing.T) {
	var got []string
	for _, c := range visibleCommands(newTree()) {
		if argv.StopsFlagsAtFirstArg(c) {
			got = append(got, c.CommandPath())
		}
	}
	if d := cmp.Diff(got, []string{"ctl demo", "ctl kv put", "ctl lock", "ctl roll", "ctl watch"}); d != "" {
		t.Errorf("commands with a free tail (- got, + want):\n%s", d)
	}
}

// TestEveryCommandIsReadOrChange checks that every command either shows data and has --format; or
// makes changes and has --dry-run and, for changes of a cluster, --yes; or is listed here.
func TestEveryCommandIsReadOrChange(t *testing.T) {
	var neither []string
	for _, c := range visibleCommands(newTree()) {
		if c.HasSubCommands() {
			continue
		}
		name := strings.TrimPrefix(c.CommandPath(), "ctl ")
		format := c.Flags().Lookup("format") != nil
		dryRun, yes := c.Flags().Lookup("dry-run") != nil, c.Flags().Lookup("yes") != nil
		if changes := cli.ChangesCluster(c) || cli.ChangesFiles(c); changes != dryRun || yes != cli.ChangesCluster(c) || (changes && !format) {
			t.Errorf("%s: changes something: %v, has --dry-run: %v, --yes: %v, --format: %v", name, changes, dryRun, yes, format)
		}
		if !format {
			neither = append(neither, name)
		}
		if jq := c.Flags().Lookup("jq") != nil; jq != format {
			t.Errorf("%s: has --format: %v, --jq: %v", name, format, jq)
		}
	}
	slices.Sort(neither)
	want := []string{
		"agent", "completion bash", "completion fish", "completion powershell", "completion zsh",
		"connect envoy", "connect grpc", "connect proxy", "debug", "demo", "help", "keygen", "lock", "logs", "monitor", "snapshot decode", "snapshot save", "watch",
	}
	if d := cmp.Diff(neither, want); d != "" {
		t.Errorf("commands without --format (- got, + want):\n%s", d)
	}
}

// TestReadsHaveWatch checks that every command that shows an agent's data has --watch, and lists
// the exceptions.
func TestReadsHaveWatch(t *testing.T) {
	without := map[string]string{
		"acl explain": "answers a question", "acl denied": "asks all agents", "acl templated-policy list": "shows constants", "acl templated-policy read": "the same", "acl templated-policy preview": "the same",
		"acl policy read": "shows a definition", "acl role read": "the same", "acl token read": "the same", "acl auth-method read": "the same", "acl binding-rule read": "the same",
		"intention check": "answers a question", "intention get": "shows a definition",
		"check":          "the plugin of a monitoring system, which repeats it",
		"diff":           "compares with files",
		"doctor":         "measures for seconds",
		"export":         "writes a file",
		"keyring list":   "asks all members",
		"kv diff":        "reads two clusters whole",
		"kv export":      "writes a file",
		"query explain":  "shows what one name leads to",
		"query run":      "shows one result of many possible ones",
		"query show":     "shows a definition",
		"rtt":            "what it shows hardly moves; the dashboard has it",
		"wait":           "waits by itself",
		"dashboard":      "watches by itself",
		"config explain": "shows this machine's settings", "context list": "the same", "context show": "the same", "context validate": "asks all of them once",
		"snapshot inspect": "reads a file", "tls inspect": "shows files or one handshake", "validate": "reads files", "version": "shows this program",
	}
	for _, c := range visibleCommands(newTree()) {
		name := strings.TrimPrefix(c.CommandPath(), "ctl ")
		if c.HasSubCommands() || c.Flags().Lookup("format") == nil || cli.ChangesCluster(c) || cli.ChangesFiles(c) {
			continue
		}
		if has := c.Flags().Lookup("watch") != nil; has == (without[name] != "") {
			if has {
				t.Errorf("ctl %s has --watch: remove the reason against it from the list in this test", name)
			} else {
				t.Errorf("ctl %s shows data of an agent and has no --watch: use Factory.Watch, or add the reason to the list in this test", name)
			}
		}
		delete(without, name)
	}
	for name := range without {
		t.Errorf("%s is no read any more", name)
	}
}

// TestSuggestionsForOtherToolsNames checks that command names from other tools produce a three-line error that suggests
// the ctl command.
func TestSuggestionsForOtherToolsNames(t *testing.T) {
	for typed, want := range map[string]string{
		"log":           "ctl logs or ctl monitor",
		"nodes":         "ctl catalog nodes or ctl members",
		"kv list":       "ctl kv ls",
		"kv rename a b": "ctl kv mv",
		"list-peers":    "ctl operator raft list-peers",
		"backup":        "ctl snapshot save",
		"describe web":  "ctl services show NAME or ctl health node NAME",
		"get":           "ctl kv get or ctl services list or ctl members",
		"leader":        "ctl operator raft list-peers",
		"list":          "ctl services list or ctl members or ctl kv ls",
		"mesh":          "ctl connect or ctl intention or ctl config",
		"peers":         "ctl operator raft list-peers or ctl peering list",
		"server":        "ctl agent -server",
		"start":         "ctl agent or ctl demo",
		"tokens":        "ctl acl token list",
		"whoami":        "ctl acl token read -self",
	} {
		words := strings.Fields(typed)
		streams, _, errOut := iostreams.NewForTest("")
		f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }}
		code := Main(t.Context(), f, words)
		got := errOut.String()
		if code == 0 || !strings.Contains(got, "; did you mean "+want+"?\n") || strings.Count(got, "\n") != 3 {
			t.Errorf("ctl %s: exit code %d, output %q, want three lines that suggest %s", typed, code, got, want)
		}
		for line := range strings.SplitSeq(want, " or ") {
			args := strings.Fields(line)[1:]
			if c, rest := argv.FindCommand(newTree(), args); !c.HasSubCommands() || len(rest) > 0 {
				checkFlagsParse(t, args) // fails if the command does not exist
			}
		}
	}
}

// TestClusterNamesAreCompleted completes arguments that name something in the cluster.
func TestClusterNamesAreCompleted(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/catalog/services":          {Body: `{"web":[],"db":[]}`},
		"GET /v1/catalog/nodes":             {Body: `[{"Node":"n1"},{"Node":"n2"}]`},
		"GET /v1/kv/a/?keys=&separator=%2F": {Body: `["a/x","a/y"]`},
	})
	for typed, want := range map[string]string{
		"health service w": "web\n:4\n",
		"health node n":    "n1\nn2\n:4\n",
		"wait service/":    "service/db\nservice/web\n:4\n",
		"wait kv a/":       "a/x\na/y\n:4\n",
		"members -status ": "alive\nleaving\nleft\nfailed\n:4\n",
	} {
		streams, out, _ := iostreams.NewForTest("")
		f := &cli.Factory{Streams: streams, CompletionTimeout: time.Minute, LookupEnv: func(name string) (string, bool) {
			return agent.URL, name == "CTL_HTTP_ADDR"
		}}
		Main(t.Context(), f, append([]string{"__completeNoDesc"}, strings.Split(typed, " ")...))
		if out.String() != want {
			t.Errorf("completion of %q = %q, want %q", typed, out, want)
		}
	}
}

func TestAgentCommandIsInjected(t *testing.T) {
	streams, _, _ := iostreams.NewForTest("")
	f := &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }}
	ran := []string{}
	f.Agent = func(*cli.Factory) *cobra.Command {
		cmd := &cobra.Command{Use: "agent", RunE: func(_ *cobra.Command, args []string) error { ran = args; return nil }}
		cmd.Flags().StringArray("config-dir", nil, "")
		cmd.Flags().Bool("dev", false, "")
		return cmd
	}
	if code := Main(t.Context(), f, []string{"agent", "-dev", "-config-dir", "-x", "y"}); code != 0 || !slices.Equal(ran, []string{"y"}) {
		t.Errorf("exit code %d, ran with %q", code, ran)
	}
}

// TestPartialTreeMatchesFullTree builds the tree for each command alone: its names and aliases must resolve to it, and
// it must equal the command in the full tree.
func TestPartialTreeMatchesFullTree(t *testing.T) {
	factory := func() (*cli.Factory, fmt.Stringer) {
		streams, out, _ := iostreams.NewForTest("")
		return &cli.Factory{Streams: streams, LookupEnv: func(string) (string, bool) { return "", false }, Agent: newFakeAgentCommand}, out
	}
	for _, c := range visibleCommands(newTree()) {
		path := strings.Fields(c.CommandPath())[1:]
		if len(path) == 0 || path[0] == "help" || path[0] == "version" {
			continue
		}
		t.Run(c.CommandPath(), func(t *testing.T) {
			for _, first := range append([]string{path[0]}, c.Aliases...) {
				if len(path) > 1 && first != path[0] {
					continue // an alias of a subcommand
				}
				f, _ := factory()
				if n := len(newTreeForArgs(f, []string{first}).Commands()); n > 3 { // plus version and help
					t.Errorf("%d commands are made for ctl %s", n, first)
				}
			}
			args := append(slices.Clone(path), "-h")
			f, whole := factory()
			f.Run(t.Context(), New(f), args)
			g, alone := factory()
			g.Run(t.Context(), newTreeForArgs(g, args), args)
			if d := cmp.Diff(alone.String(), whole.String()); d != "" {
				t.Errorf("help (- alone, + whole):\n%s", d)
			}
		})
	}
}

package joinspec_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
)

func TestParse(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, text string
		get        map[string]string
		shown      string // empty: the text itself
	}{
		{"as most write it", `provider=aws region=eu-west-1 tag_key=cluster tag_value=consul`, map[string]string{"provider": "aws", "tag_value": "consul", "endpoint": ""}, ""},
		{"the provider need not be first", ` tag_value=consul provider=gce `, map[string]string{"provider": "gce"}, "tag_value=consul provider=gce"},
		{"white space around the equals sign", "provider = gce\ttag_value= a", map[string]string{"tag_value": "a"}, "provider=gce tag_value=a"},
		{"values in double quotes", `provider=k8s label_selector="app = consul,component in (server, \"x\\y\")"`, map[string]string{"label_selector": `app = consul,component in (server, "x\y")`}, ""},
		{"a backslash before a letter is one", `provider=k8s kubeconfig="C:\new\config"`, map[string]string{"kubeconfig": `C:\new\config`}, `provider=k8s kubeconfig="C:\\new\\config"`},
		{"values in single quotes", `provider=azure tag_name=a tag_value=b secret_access_key='x+y= '`, map[string]string{"secret_access_key": "x+y= "}, "provider=azure tag_name=a tag_value=b"},
		{"names in quotes", `provider=gce "tag_value"=a`, map[string]string{"tag_value": "a"}, "provider=gce tag_value=a"},
		{"an equals sign in a value", `provider=azure tag_name=a tag_value=b secret_access_key=x==`, map[string]string{"secret_access_key": "x=="}, "provider=azure tag_name=a tag_value=b"},
		{"a template left values empty", `provider=aws tag_key=a tag_value=b access_key_id= secret_access_key=`, map[string]string{"access_key_id": "", "secret_access_key": ""}, "provider=aws tag_key=a tag_value=b"},
		{"secrets are not shown", `provider=aws access_key_id=AKIA secret_access_key=s3cret session_token=t0ken tag_key=a tag_value="b c"`, map[string]string{"session_token": "t0ken"}, `provider=aws tag_key=a tag_value="b c"`},
		{"of a command only the program is shown", `provider=exec command="/bin/discover addrs api_token=s3cret"`, map[string]string{"command": "/bin/discover addrs api_token=s3cret"}, `provider=exec command="/bin/discover …"`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if !joinspec.IsProviderEntry(tt.text) {
				t.Errorf("Is(%q) = false", tt.text)
			}
			e, err := joinspec.Parse(tt.text)
			if err != nil {
				t.Fatalf("Parse(%q): %v", tt.text, err)
			}
			for name, want := range tt.get {
				if got := e.Get(name); got != want {
					t.Errorf("Parse(%q): %s = %q, want %q", tt.text, name, got, want)
				}
			}
			if got, want := e.String(), cmp.Or(tt.shown, tt.text); got != want {
				t.Errorf("Parse(%q).String() = %q, want %q", tt.text, got, want)
			}
		})
	}
}

// TestParseRejectsInvalidEntries parses entries that can never work. No error may contain a secret.
func TestParseRejectsInvalidEntries(t *testing.T) {
	t.Parallel()
	tests := []struct{ name, text, want string }{
		{"no name", `provider= tag_value=a`, "missing provider name; must be one of aws, azure, exec, gce, k8s"},
		{"another provider", `provider=digitalocean region=ams3 api_token=s3cret`, `provider digitalocean is not built in; use provider=exec command="discover addrs provider=digitalocean region=… api_token=…"`},
		{"a service that is not built in", `provider=aws service=ecs ecs_cluster=s3cret region=x`, `service=ecs is not built in; use provider=exec command="discover addrs provider=aws service=… ecs_cluster=… region=…"`},
		{"an argument of another provider in place of the right one", `provider=aws tag_name=s3cret tag_value=a`, "provider aws requires tag_key"},
		{"aws without a tag", `provider=aws tag_key=a`, "provider aws requires tag_value"},
		{"aws with half a key", `provider=aws tag_key=a tag_value=b secret_access_key=s3cret`, "access_key_id and secret_access_key must be set together"},
		{"aws with another kind of address", `provider=aws tag_key=a tag_value=b addr_type=v4`, `addr_type must be one of private_v4, public_v4, public_v6, got "v4"`},
		{"gce without a tag", `provider=gce`, "provider gce requires tag_value"},
		{"a template left a tag empty", `provider=gce tag_value=`, "provider gce requires tag_value"},
		{"gce with a pattern that is none", `provider=gce tag_value=a zone_pattern=(`, "zone_pattern: error parsing regexp"},
		{"azure without a tag", `provider=azure subscription_id=a`, "provider azure requires tag_name"},
		{"azure with half a scale set", `provider=azure resource_group=a tag_name=a tag_value=b`, "provider azure requires vm_scale_set"},
		{"k8s with another truth", `provider=k8s host_network=yes`, `host_network must be one of true, false, got "yes"`},
		{"exec without a command", `provider=exec`, "provider exec requires command"},
		{"exec with an open quote", `provider=exec command="a 's3cret"`, "command is empty or has an unterminated quote"},
		{"exec without quotes", `provider=exec command=/bin/discover -q s3cret`, "argument 3 is not in name=value format; quote values that contain whitespace"},
		{"exec without quotes, with a named argument", `provider=exec command=/bin/discover tag=s3cret`, "unknown argument tag for provider exec; if it is part of the command, quote the whole command"},
		{"exec without quotes, of another provider", `provider=exec command=discover provider=os`, "duplicate argument provider; if it is part of a value, quote the value"},
		{"an open quote", `provider=aws secret_access_key="s3cret`, "secret_access_key: unterminated quote"},
		{"text behind a quote", `provider=aws secret_access_key="a"s3cret`, "secret_access_key: unterminated quote, or missing space after a closing quote"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			_, err := joinspec.Parse(tt.text)
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("Parse(%q) = %v, want %q", tt.text, err, tt.want)
			}
			if err != nil && strings.Contains(err.Error(), "s3cret") {
				t.Errorf("Parse(%q): the error has the secret: %v", tt.text, err)
			}
		})
	}
}

func TestUnknownArgumentsHaveNoEffect(t *testing.T) {
	t.Parallel()
	e, err := joinspec.Parse("provider=aws tag_key=a regoin=eu-west-1 tag_value=b retries=3")
	if got := e.UnknownArguments(); err != nil || !slices.Equal(got, []string{"regoin", "retries"}) {
		t.Errorf("unknown arguments = %q (%v), want regoin and retries", got, err)
	}
}

func TestIsProviderEntry(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{"provider=aws": true, "tag_key=a provider = aws": true, "10.0.0.1:8301": false, "provider.example.com": false} {
		if got := joinspec.IsProviderEntry(text); got != want {
			t.Errorf("Is(%q) = %v, want %v", text, got, want)
		}
	}
}

func TestCommand(t *testing.T) {
	t.Parallel()
	for command, want := range map[string][]string{
		`/bin/find  --tag 'a b' x=\"c d\" ''`: {"/bin/find", "--tag", "a b", "x=c d", ""},
		`C:\\bin\\find.exe it\"'\"s`:          {`C:\bin\find.exe`, "it's"},
	} {
		e, err := joinspec.Parse(`provider=exec command="` + command + `"`)
		if got := e.Command(); err != nil || !slices.Equal(got, want) {
			t.Errorf("command %s = %q (%v), want %q", command, got, err, want)
		}
	}
}

func TestRedactSecrets(t *testing.T) {
	t.Parallel()
	tests := []struct{ name, entry, text, want string }{
		{"secrets of a provider", "provider=aws tag_key=a tag_value=role access_key_id=AKIA secret_access_key=AKIA2", "AKIA2 of AKIA has no role", "hidden of hidden has no role"},
		{"secrets in a command", `provider=exec command="discover provider=os tag_key=role api_token=abcd --password defg -p 8"`, "os: role, abcd, defg, 8", "os: role, hidden, hidden, 8"},
		{"values of any name", `provider=exec command="find --auth s3cret -u=user:t0ken region=ams3 --tag-value web"`, "ams3 web: s3cret, user:t0ken, t0ken", "ams3 web: hidden, hidden, hidden"},
		{"values without a name", `provider=exec command="/bin/find correct-horse -ps3cret c2VjcmV0Cg=="`, "/bin/find: correct-horse s3cret c2VjcmV0Cg==", "/bin/find: hidden hidden hidden"},
		{"a value after an option that contains an equals sign", `provider=exec command="find -x a=b+cd"`, "not found: a=b+cd", "not found: a=hidden"},
		{"values with white space", `provider=exec command="find --phrase 'my horse ate it' 'pin=one two'"`, "my horse ate it, one two", "hidden, hidden"},
		{"a value in URLs and quotes", `provider=exec command="find 'abcd+efgh ijk1\"lmn2'"`, `abcd%2Befgh+ijk1%22lmn2 abcd+efgh ijk1\"lmn2`, `hidden%2Bhidden+hidden%22hidden hidden hidden\"hidden`},
		{"option names and plain words are kept", `provider=exec command="find servers --auth-file x"`, "unknown option --auth-file for servers", "unknown option --auth-file for servers"},
		{"in a script, values and random words", `provider=exec command="sh -c 'find servers token=horse | curl -H \"X-Auth: s3cret\"'"`, "no servers for horse and s3cret", "no servers for hidden and hidden"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e, err := joinspec.Parse(tt.entry)
			if got := e.RedactSecrets(tt.text); err != nil || got != tt.want {
				t.Errorf("Hide(%q) = %q (%v), want %q", tt.text, got, err, tt.want)
			}
		})
	}
}

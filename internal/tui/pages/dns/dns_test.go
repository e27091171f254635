package dns

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestQuestionsAreParsedLikeDig(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]source.DNSQuestion{
		" \t":            {},
		"@":              {},
		"Web.consul srv": {Name: "Web.consul", Type: "SRV"},
		"@[::1]:53 web":  {Name: "web", Server: "[::1]:53"},
		"web  @a":        {Name: "web", Server: "a"},
	} {
		if got := parseDigArgs(text); got != want {
			t.Errorf("parseQuestion(%q) = %+v, want %+v", text, got, want)
		}
	}
}

func TestFailedRetryDoesNotKeepOldRecords(t *testing.T) {
	t.Parallel()
	env, p := pagetest.NewEnv(tuitest.LiveState()), New("web.service.consul", nil)
	same := []source.DNSRecord{{Data: "10.0.0.1"}, {Data: "10.0.0.1"}}
	p.Do(env, ui.Retry).Reply(source.DNSResponse{Answers: same, Extra: same[:1]}, nil)
	if diff := cmp.Diff([]string{"answer", "answer", "extra"}, pagetest.Column(env, p, "Section")); diff != "" {
		t.Errorf("sections of equal records (-want +got):\n%s", diff)
	}
	retry := p.Do(env, ui.Retry)
	if p.Ready(env.State) {
		t.Error("Ready = true while the query is pending, want false")
	}
	retry.Reply(source.DNSResponse{}, errors.New("timeout"))
	if got := p.Sheet(env); len(got.Rows) > 0 || !strings.Contains(got.Note, "timeout") || !p.Ready(env.State) {
		t.Errorf("after a timeout: got the rows %q and the note %q, want only the error", got.Rows, got.Note)
	}
}

func TestRecordOpensItsInstance(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.LiveState())
	for _, c := range []struct{ name, instance, want string }{
		{"web.service.consul", "n1/web-1", "web n1 web-1"},
		{"_web._tcp.service.consul", "n1/a/b", "web n1 a/b"},
		{"web.service.consul", "", ""},
	} {
		got := ""
		p := New(c.name, func(service, node, id string) page.Page {
			got = service + " " + node + " " + id
			return nil
		})
		p.Do(env, ui.Retry).Reply(source.DNSResponse{Answers: []source.DNSRecord{{Instance: c.instance}}}, nil)
		p.Sheet(env).Select(0)
		if p.Do(env, ui.Open); got != c.want {
			t.Errorf("record of %q for %s: opened %q, want %q", c.instance, c.name, got, c.want)
		}
	}
}

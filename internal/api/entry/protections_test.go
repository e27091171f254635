package entry_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

func TestSettingsWithoutEffectCauseWarnings(t *testing.T) {
	for _, c := range []struct{ body, want string }{
		{`"Kind":"service-defaults","EnvoyExtensions":[{"Name":"builtin/ext-authz"}]`, "builtin/ext-authz has no effect"},
		{`"Kind":"proxy-defaults","AccessLogs":{"Enabled":true}`, "AccessLogs has no effect"},
		{`"Kind":"ingress-gateway","TLS":{"TLSMinVersion":"TLSv1_3"},"Listeners":[{"Port":1}]`, "port 1 has TLS settings but does not use TLS"},
		{`"Kind":"ingress-gateway","TLS":{"TLSMinVersion":"TLSv1_3"},"Listeners":[{"Port":1,"TLS":{"Enabled":true}}]`, ""},
		{`"Kind":"ingress-gateway","Listeners":[{"Port":1,"Services":[{"TLS":{"SDS":{"CertResource":"a"}}}]}]`, "port 1 will not be opened"},
		{`"Kind":"api-gateway","Listeners":[{"Port":1,"TLS":{"MinVersion":"TLSv1_3"}}]`, "port 1 has TLS settings but does not use TLS"},
		{`"Kind":"terminating-gateway","Services":[{"Name":"db","SNI":"db.example"}]`, "set CAFile"},
	} {
		e, err := entry.Parse([]byte("{" + c.body + "}"))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(entry.Warnings(e), "; "); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got the warnings %q, want %q", c.body, got, c.want)
		}
	}
}

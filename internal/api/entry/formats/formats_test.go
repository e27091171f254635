package formats_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/entry/formats"
)

// Valid certificates and the texts of errors are tested through the HTTP API, in package configentryapi.
func TestValidate(t *testing.T) {
	t.Parallel()
	const notDER = `-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n`
	for _, c := range []struct{ rule, kind, fields, want string }{
		{"a subset needs no filter", entry.KindServiceResolver, `"Subsets":{"a":{}}`, ""},
		{
			"the first invalid subset by name is reported", entry.KindServiceResolver,
			`"Subsets":{"e":{"Filter":"("},"d":{"Filter":"("},"c":{"Filter":" "},"b":{"Filter":"A == b"},"a":{}}`,
			`Filter for subset "c"`,
		},
		{
			"deep nesting is rejected", entry.KindServiceResolver,
			`"Subsets":{"a":{"Filter":"` + strings.Repeat("(", 100_000) + `"}}`, `Filter for subset "a"`,
		},
		{"a JWKS URI must parse", entry.KindJWTProvider, `"JSONWebKeySet":{"Remote":{"URI":"http://a:x"}}`, "URI is invalid"},
		{"a JWKS URI can have any scheme", entry.KindJWTProvider, `"JSONWebKeySet":{"Remote":{"URI":"HTTPS://a/b c"}}`, ""},
		{"a certificate is required", entry.KindInlineCertificate, `"PrivateKey":"k"`, "tls: failed to find any PEM"},
		{
			"PEM must contain DER",
			entry.KindInlineCertificate, `"Certificate":"` + notDER + `"`, "failed to parse certificate",
		},
		{
			"a protection that no proxy enforces is rejected", entry.KindServiceDefaults,
			`"EnvoyExtensions":[{"Name":"builtin/lua","Required":true}]`, "builtin/lua",
		},
	} {
		e, err := entry.Restore(c.kind, []byte(`{"Kind":"`+c.kind+`","Name":"web",`+c.fields+"}"))
		if err != nil {
			t.Fatalf("%s: %v", c.rule, err)
		}
		err = formats.Validate(e)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %.100s: got %.200v, want %q", c.rule, c.fields, err, c.want)
		}
	}
}

package model

import (
	"encoding/json"
	"testing"
)

func TestConfigEntrySummaries(t *testing.T) {
	for text, want := range map[string]string{
		`{"Kind":"service-splitter","Name":"web","Splits":[{"Weight":90},{"Weight":9.5,"ServiceSubset":"v2"},{"Weight":0.5,"Service":"next"}],"CreateIndex":4}`: "90% web, 9.5% web (v2), 0.5% next",
		`{"Kind":"service-defaults","Name":"web","Protocol":"http","MeshGateway":{"Mode":"local"},"Expose":{}}`:                                                 "Protocol http, MeshGateway.Mode local",
	} {
		var o meshObjectJSON
		if err := json.Unmarshal([]byte(text), &o); err != nil {
			t.Fatal(err)
		}
		if got := o.toConfigEntryRow().Summary; got != want {
			t.Errorf("%s: summary %q, want %q", text, got, want)
		}
	}
}

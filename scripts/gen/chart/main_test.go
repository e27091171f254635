package main

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestParseTable(t *testing.T) {
	page := "Text.\n\n" + tableHeader +
		"| Reads † | 1 ms | over 100× better | **10.0× worse** |\n| Size | 1 MiB | | 10× better |\n\nText.\n"
	want := []row{
		{"Reads", []bar{{"Consul", "over 100× Consul", 2}, {"etcd", "10.0× etcd", -1}}},
		{"Size", []bar{{"etcd", "10× etcd", 1}}},
	}
	got, err := parseTable(page)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(row{}, bar{}), cmpopts.EquateApprox(0, 1e-9)); diff != "" {
		t.Errorf("parseTable(%q) (-want +got):\n%s", page, diff)
	}
}

func TestParseTableRejectsMalformedTables(t *testing.T) {
	for _, page := range []string{
		"No table.\n",
		tableHeader + "| Reads | 1 ms | 2× better |\n",
		tableHeader + "| Reads | 1 ms | 2× | |\n",
		tableHeader + "| Reads | 1 ms | 0.5× better | |\n",
	} {
		if rows, err := parseTable(page); err == nil {
			t.Errorf("parseTable(%q) = %v, want an error", page, rows)
		}
	}
}

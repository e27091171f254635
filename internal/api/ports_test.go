package api

import (
	"strings"
	"testing"
)

func TestDefaultPort(t *testing.T) {
	t.Parallel()
	web, admin := NamedPort{"web", 80, true}, NamedPort{"admin", 81, false}
	for _, tt := range []struct {
		port    int
		ports   []NamedPort
		want    int
		wantErr string
	}{
		{7, nil, 7, ""},
		{0, []NamedPort{admin, web}, 80, ""},
		{80, []NamedPort{web, {"alias", 80, false}}, 80, ""},
		{81, []NamedPort{web, admin}, 0, "does not match"},
		{0, []NamedPort{admin}, 0, "must be the Default"},
		{0, []NamedPort{web, {"admin", 81, true}}, 0, "only one"},
		{0, []NamedPort{web, {"web", 81, false}}, 0, "duplicate name"},
		{0, []NamedPort{web, {" ", 81, false}}, 0, "requires a Name"},
		{0, []NamedPort{{"web", 0, true}}, 0, "greater than 0"},
	} {
		got, err := DefaultPort(tt.port, tt.ports)
		if got != tt.want || (err != nil) != (tt.wantErr != "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
			t.Errorf("DefaultPort(%d, %v) = %d, %v; want %d, %q", tt.port, tt.ports, got, err, tt.want, tt.wantErr)
		}
	}
}

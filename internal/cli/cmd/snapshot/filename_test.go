package snapshot

import "testing"

func TestAppendedValuesCannotChangeTheDirectory(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"x/../../escaped", `x\..\..\escaped`} {
		if got, err := appendFilenameParts("backup.snap", []string{"node"}, map[string]any{"NodeName": node}); err == nil {
			t.Errorf("node name %q: got the file %q, want an error", node, got)
		}
	}
}

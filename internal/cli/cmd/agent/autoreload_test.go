package agent

import "testing"

func TestFilesAreReadOnceTheyAreWritten(t *testing.T) {
	var f configWatcher
	var loaded uint64
	for n, step := range []struct {
		files uint64
		due   bool
	}{
		{0, false},
		{1, false}, // a file is being written
		{2, false},
		{2, true}, // the writer has finished
		{2, false},
		{3, false},
		{2, false}, // the previous content again
		{2, false},
	} {
		due := f.shouldReload(step.files, loaded)
		if due != step.due {
			t.Errorf("look %d at files %d: due %t, want %t", n, step.files, due, step.due)
		}
		if due {
			loaded = step.files
		}
	}
}

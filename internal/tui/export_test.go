package tui

import "testing"

func TestCSVFormulasAreEscaped(t *testing.T) {
	for text, want := range map[string]string{"=1+1": "'=1+1", "@a": "'@a", "+1": "'+1", "-x": "'-x", "-5": "-5", "-0.5": "-0.5", "web": "web", "": "", "a=b": "a=b"} {
		if got := escapeCSVFormula(text); got != want {
			t.Errorf("cell(%q) = %q, want %q", text, got, want)
		}
	}
}

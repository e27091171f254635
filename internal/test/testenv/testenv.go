// Package testenv lets a test declare what it needs besides Go and the standard Unix tools: root, namespaces, a
// third-party program.
//
// Such a test is an integration test, and its name must start with TestIntegration. That prefix is how `make test`
// leaves it out and `make test-integration` selects it. If the host lacks what it needs, the test is skipped, or fails
// with CI=true.
package testenv

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const integrationPrefix = "TestIntegration"

// Require declares t an integration test. A non-nil err is the reason why it cannot run on this host.
func Require(t testing.TB, err error) {
	t.Helper()
	switch {
	case !strings.HasPrefix(t.Name(), integrationPrefix):
		t.Fatalf("%s needs more than Go: start its name with %s", t.Name(), integrationPrefix)
	case err != nil && os.Getenv("CI") == "true":
		t.Fatal(err)
	case err != nil:
		t.Skip(err)
	}
}

// RequireRoot declares that t must run as root.
func RequireRoot(t testing.TB) {
	t.Helper()
	var err error
	if os.Geteuid() != 0 {
		err = errors.New("this test needs root")
	}
	Require(t, err)
}

// RequireNamespaces declares that t creates network namespaces with iproute2.
func RequireNamespaces(t testing.TB) {
	t.Helper()
	RequireRoot(t)
	RequireProgram(t, "ip")
}

// RequireProgram declares that t runs a third-party program, and returns its path.
func RequireProgram(t testing.TB, name string) string {
	t.Helper()
	for _, dir := range []string{"", "/usr/sbin", "/sbin"} {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			Require(t, nil)
			return path
		}
	}
	Require(t, fmt.Errorf("%s is not installed: scripts/test-deps.sh installs it", name))
	return ""
}

//go:build failpoint

package failpoint

import (
	"os"
	"slices"
	"strings"
	"sync"
)

// Enabled reports whether this build can inject faults.
const Enabled = true

var injected = sync.OnceValue(func() []string {
	return strings.Split(os.Getenv("CTL_FAILPOINTS"), ",")
})

// On reports whether CTL_FAILPOINTS names the fault. The variable is read once.
// Safe for concurrent use.
func On(name string) bool { return slices.Contains(injected(), name) }

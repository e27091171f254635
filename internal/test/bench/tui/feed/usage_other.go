//go:build !unix

package feed

import (
	"errors"
	"time"
)

// readSelfUsage is not supported on this system.
func readSelfUsage() (time.Duration, int64, error) {
	return 0, 0, errors.New("CPU time can be measured only on Unix")
}

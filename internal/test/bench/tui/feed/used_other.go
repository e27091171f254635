//go:build !unix

package feed

import (
	"errors"
	"time"
)

// used is not supported on this system.
func used() (time.Duration, int64, error) {
	return 0, 0, errors.New("CPU time can be measured only on Unix")
}

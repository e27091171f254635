//go:build !linux

package chaos

import (
	"context"
	"errors"
)

// CutPower works only on Linux.
func CutPower(context.Context, PowerCuts, Fabric) (PowerCutReport, error) {
	return PowerCutReport{}, errors.ErrUnsupported
}

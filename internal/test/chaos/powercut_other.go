//go:build !linux

package chaos

import (
	"context"
	"errors"
)

// RunPowerCuts works only on Linux.
func RunPowerCuts(context.Context, PowerCutConfig, Fabric) (PowerCutReport, error) {
	return PowerCutReport{}, errors.ErrUnsupported
}

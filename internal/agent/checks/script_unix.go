//go:build unix

package checks

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// queryOSService queries systemd.
func queryOSService(ctx context.Context, name string) (string, string) {
	out, err := exec.CommandContext(ctx, "systemctl", "is-active", "--", name).Output()
	state := strings.TrimSpace(string(out))
	if state == "" && err != nil {
		return api.Critical, fmt.Sprintf("Service %s: failed to query systemd: %s", name, err)
	}
	text := fmt.Sprintf("Service %s is %s", name, state)
	switch state {
	case "active":
		return api.Passing, text
	case "activating", "reloading", "deactivating":
		return api.Warning, text
	default:
		return api.Critical, text
	}
}

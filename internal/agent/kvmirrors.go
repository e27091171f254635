package agent

import (
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/config"
)

// mirrorSpecs returns the configured KV mirrors.
func mirrorSpecs(rt *config.Runtime) []mirror.Spec {
	var specs []mirror.Spec
	for _, m := range rt.ParsedKVMirrors() {
		specs = append(specs, mirror.Spec{Datacenter: m.Datacenter, Prefix: m.Prefix, Target: m.TargetPrefix, Token: m.Token})
	}
	return specs
}

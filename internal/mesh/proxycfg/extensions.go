package proxycfg

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// denyAll replaces the intentions of a service whose protection cannot be applied. It is never modified.
var denyAll = &intention.Rules{}

// closedGateway is a gateway without ports and services. It is never modified.
var closedGateway = &Gateway{}

// rejectRequiredExtensions returns an error if a proxy of this kind requires one of the Envoy extensions. New ones are
// rejected on write, but earlier versions stored them.
func rejectRequiredExtensions(proxyKind string, extensions []entry.EnvoyExtension) error {
	for _, x := range extensions {
		target := x.ProxyType()
		switch target {
		case api.KindIngressGateway, api.KindTerminatingGateway, api.KindMeshGateway, api.KindAPIGateway:
		default:
			target = api.KindConnectProxy
		}
		if x.Required && target == proxyKind {
			return fmt.Errorf("denying all traffic because ctl does not support the required Envoy extension %s; remove it "+
				"from service-defaults, proxy-defaults or the service registration", x.Name)
		}
	}
	return nil
}

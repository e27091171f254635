package entry

import (
	"fmt"
	"slices"
	"strings"
)

// Warnings describes the values in an entry that agents store but do not recognize or apply. As in Consul, they are not
// errors.
func Warnings(e Entry) []string {
	var protocol, mode string
	switch e := e.(type) {
	case *ServiceDefaults:
		protocol, mode = e.Protocol, e.MeshGateway.Mode
	case *ProxyDefaults:
		protocol, mode = e.DefaultProtocol(), e.MeshGateway.Mode
	}
	list := ineffectiveSettingWarnings(e)
	for _, c := range []struct {
		setting, value string
		valid          []string
	}{
		{"protocol", strings.ToLower(protocol), []string{"tcp", "http", "http2", "grpc"}},
		{"mesh_gateway mode", mode, []string{"none", "local", "remote"}},
	} {
		if c.value != "" && !slices.Contains(c.valid, c.value) {
			list = append(list, fmt.Sprintf("unknown %s %q; valid values: %s", c.setting, c.value, strings.Join(c.valid, ", ")))
		}
	}
	return list
}

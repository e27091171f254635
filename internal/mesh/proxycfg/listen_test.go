package proxycfg

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestListenAddresses(t *testing.T) {
	for _, c := range []struct{ name, config, want string }{
		{"the address of the registration", `{}`, "[{default 10.0.0.1 8443}] []"},
		{"another port as a text", `{"bind_address":"10.0.0.2","bind_port":"9443"}`, "[{default 10.0.0.2 9443}] []"},
		{
			"tagged addresses", `{"envoy_gateway_bind_tagged_addresses":true}`,
			"[{default 10.0.0.1 8443} {wan 198.51.100.7 443}] []",
		},
		{
			"only named addresses", `{"envoy_gateway_no_default_bind":true,"envoy_gateway_bind_addresses":{"b":{"Address":"10.0.0.3","Port":2},"a":{"address":"10.0.0.3","port":1}}}`,
			"[{a 10.0.0.3 1} {b 10.0.0.3 2}] []",
		},
		{
			"all addresses include one", `{"bind_address":"gw.example.com","envoy_gateway_bind_addresses":{"a":{"Address":"10.0.0.3","Port":8443},"b":{"Port":8443}}}`,
			"[{default 0.0.0.0 8443}] []",
		},
		{"invalid settings", `{"bind_port":"x","envoy_gateway_bind_addresses":"10.0.0.3:1"}`, "[{default 10.0.0.1 8443}] [bind_port envoy_gateway_bind_addresses]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &Registration{Address: "10.0.0.1", Port: 8443, TaggedAddresses: map[string]api.Address{"lan": {Address: "10.0.0.1", Port: 8443}, "wan": {Address: "198.51.100.7", Port: 443}}}
			if err := json.Unmarshal([]byte(c.config), &r.Proxy.Config); err != nil {
				t.Fatal(err)
			}
			all, invalid := r.ListenAddresses()
			list := []string{}
			for _, a := range all {
				list = append(list, fmt.Sprintf("{%s %s %d}", a.Name, a.Host, a.Port))
			}
			if got := fmt.Sprint(list, invalid); got != c.want {
				t.Errorf("addresses for %s = %s, want %s", c.config, got, c.want)
			}
		})
	}
}

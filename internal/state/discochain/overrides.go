package discochain

import (
	"fmt"
	"strconv"
	"time"

	"github.com/mitchellh/hashstructure"
)

// Overrides replaces settings of a chain for one downstream. Empty fields change nothing.
type Overrides struct {
	MeshGateway MeshGatewayConfig
	// Protocol leaves out routers and splitters if exactly one of it and the chain's own protocol is HTTP, HTTP/2 or
	// gRPC.
	Protocol       string
	ConnectTimeout time.Duration
}

// MeshGatewayConfig selects the gateways of an Overrides. The name of the type is part of Chain.CustomizationHash.
type MeshGatewayConfig struct {
	// Mode is none, local or remote.
	Mode string
}

// hash returns the first 8 hexadecimal digits of the hash that clients compare, or "" without overrides.
//
// The hash depends on the names of the types and fields.
func (o Overrides) hash() (string, error) {
	if o == (Overrides{}) {
		return "", nil
	}
	sum, err := hashstructure.Hash(struct {
		OverrideMeshGateway    MeshGatewayConfig
		OverrideProtocol       string
		OverrideConnectTimeout time.Duration
	}{o.MeshGateway, o.Protocol, o.ConnectTimeout}, nil)
	if err != nil {
		return "", fmt.Errorf("hash overrides: %w", err)
	}
	return fmt.Sprintf("%.8s", strconv.FormatUint(sum, 16)), nil
}

package serviceapi

import (
	"encoding/json"
	"strconv"

	"github.com/mitchellh/hashstructure"

	"github.com/ctl-sh/ctl/internal/agent/local"
)

// contentHash returns a string that changes with the service. Clients store it and send it back, to ctl or Consul
// agents.
//
// For services without proxy settings or named ports it equals Consul's value: the hash of AgentService in the official
// client, which includes type names, field names and empty fields. Source: that client's types, with their hash tags,
// and its tests.
func contentHash(s *local.Service) (string, error) {
	type (
		AgentWeights   struct{ Passing, Warning int }
		ServiceAddress struct {
			Address string
			Port    int
		}
		AgentServiceConnect struct {
			Native         bool
			SidecarService *struct{}
		}
		AgentService struct {
			Kind                     string
			ID                       string
			Service                  string
			Tags                     []string
			Meta                     map[string]string
			Port                     int
			Address                  string
			SocketPath               string
			TaggedAddresses          map[string]ServiceAddress
			Weights                  AgentWeights
			EnableTagOverride        bool
			CreateIndex, ModifyIndex uint64
			ContentHash              string
			Proxy                    *string
			Connect                  *AgentServiceConnect
			PeerName                 string
		}
	)
	hashed := AgentService{
		Kind: s.Kind, ID: s.ID, Service: s.Service, Tags: s.Tags, Meta: s.Meta, Port: s.Port, Address: s.Address,
		SocketPath: s.SocketPath, Weights: AgentWeights(s.Weights), EnableTagOverride: s.EnableTagOverride,
	}
	if len(s.TaggedAddresses) > 0 {
		hashed.TaggedAddresses = make(map[string]ServiceAddress, len(s.TaggedAddresses))
		for name, a := range s.TaggedAddresses {
			hashed.TaggedAddresses[name] = ServiceAddress(a)
		}
	}
	if s.Connect != nil {
		hashed.Connect = &AgentServiceConnect{Native: s.Connect.Native}
	}
	if s.Proxy != nil {
		b, err := json.Marshal(s.Proxy)
		if err != nil {
			return "", err
		}
		text := string(b)
		hashed.Proxy = &text
	}
	var value any = hashed
	if len(s.Ports) > 0 { // an empty field would change the hash of all other services
		value = []any{hashed, s.Ports}
	}
	sum, err := hashstructure.Hash(value, nil)
	return strconv.FormatUint(sum, 16), err
}

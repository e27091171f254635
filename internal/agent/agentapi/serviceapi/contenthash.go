package serviceapi

import (
	"encoding/json"
	"strconv"

	"github.com/mitchellh/hashstructure"

	"github.com/ctl-sh/ctl/internal/agent/local"
)

// contentHash returns a text that changes with the service. Clients store it and send it back, to
// agents of ctl or of Consul.
//
// For all services but proxies it equals the value of Consul: the hash of AgentService in the
// official client, which includes the names of types and fields and empty fields. Source: the types
// of that client, with their hash tags, and its tests.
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
	like := AgentService{
		Kind: s.Kind, ID: s.ID, Service: s.Service, Tags: s.Tags, Meta: s.Meta, Port: s.Port, Address: s.Address,
		SocketPath: s.SocketPath, Weights: AgentWeights(s.Weights), EnableTagOverride: s.EnableTagOverride,
	}
	if len(s.TaggedAddresses) > 0 {
		like.TaggedAddresses = make(map[string]ServiceAddress, len(s.TaggedAddresses))
		for name, a := range s.TaggedAddresses {
			like.TaggedAddresses[name] = ServiceAddress(a)
		}
	}
	if s.Connect != nil {
		like.Connect = &AgentServiceConnect{Native: s.Connect.Native}
	}
	if s.Proxy != nil {
		b, err := json.Marshal(s.Proxy)
		if err != nil {
			return "", err
		}
		text := string(b)
		like.Proxy = &text
	}
	sum, err := hashstructure.Hash(like, nil)
	return strconv.FormatUint(sum, 16), err
}

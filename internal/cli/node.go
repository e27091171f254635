package cli

import (
	"strings"

	consulapi "github.com/hashicorp/consul/api"
)

// NodeByName returns the node with the name, ignoring case, and its services; nil if there is none. The catalog would
// otherwise return a node whose ID starts with a name such as "db".
func NodeByName(client *consulapi.Client, name string, q *consulapi.QueryOptions) (*consulapi.CatalogNode, error) {
	found, _, err := client.Catalog().Node(name, q)
	if err != nil || found == nil || found.Node != nil && !strings.EqualFold(found.Node.Node, name) {
		return nil, err
	}
	return found, nil
}

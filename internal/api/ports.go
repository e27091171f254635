package api

import (
	"errors"
	"fmt"
	"strings"
)

// NamedPort is one of several ports of a service instance.
type NamedPort struct {
	Name string
	Port int
	// Default marks the port for clients that request none by name.
	Default bool
}

// DefaultPort validates an instance's named ports, and returns the value of its Port field: the default port if there
// are named ports, otherwise port. If both are set, they must be the same.
func DefaultPort(port int, ports []NamedPort) (int, error) {
	if len(ports) == 0 {
		return port, nil
	}
	names, found := make(map[string]bool, len(ports)), 0
	for _, p := range ports {
		switch {
		case strings.TrimSpace(p.Name) == "":
			return 0, errors.New("every entry in Ports requires a Name")
		case names[p.Name]:
			return 0, fmt.Errorf("duplicate name %q in Ports", p.Name)
		case p.Port <= 0:
			return 0, fmt.Errorf("port %q in Ports must be greater than 0", p.Name)
		case p.Default && found != 0:
			return 0, errors.New("only one entry in Ports can be the Default")
		case p.Default:
			found = p.Port
		}
		names[p.Name] = true
	}
	switch {
	case found == 0:
		return 0, errors.New("one entry in Ports must be the Default")
	case port != 0 && port != found:
		return 0, fmt.Errorf("the Port field (%d) does not match the default port in Ports (%d); omit Port", port, found)
	}
	return found, nil
}

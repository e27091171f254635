package intentionapi

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// serviceName is a name of the form [[PARTITION/]NAMESPACE/]SERVICE or peer:PEER/[NAMESPACE/]SERVICE.
type serviceName struct{ peer, partition, namespace, service string }

// parseServiceName parses the value of a parameter or field.
func parseServiceName(param, text string, allowPeer bool) (n serviceName, err error) {
	invalid := func(reason string) (serviceName, error) {
		return serviceName{}, failure.Newf(failure.Invalid, "%s %q is invalid: %s", param, text, reason)
	}
	parts := strings.Split(text, "/")
	peer, hasPeer := strings.CutPrefix(parts[0], "peer:")
	switch {
	case hasPeer && !allowPeer:
		return invalid("cannot specify a peer here")
	case hasPeer && len(parts) == 1:
		return invalid("need to specify the service name as well")
	case len(parts) > 3:
		return invalid("input can contain at most two '/'")
	case hasPeer:
		n.peer, parts = peer, parts[1:]
	}
	parts = append(make([]string, 3-len(parts)), parts...)
	n.partition, n.namespace, n.service = parts[0], parts[1], parts[2]
	return n, nil
}

// isDefault reports whether a namespace or partition is the only one that exists.
func isDefault(name string) bool { return name == "" || strings.EqualFold(name, intention.Namespace) }

// checkNamespace fails unless n is in the default namespace. label names the namespace in the error.
func (n serviceName) checkNamespace(label string) error {
	if isDefault(n.namespace) {
		return nil
	}
	return failure.Newf(failure.Invalid, "Invalid %s %q: Namespaces is a Consul Enterprise feature", label, n.namespace)
}

// parseNameToMatch returns the service in the name parameter of a match request.
func parseNameToMatch(text string) (string, error) {
	n, err := parseServiceName("name", text, false)
	if err != nil {
		return "", err
	}
	if err := n.checkNamespace("match entry namespace"); err != nil || isDefault(n.partition) {
		return n.service, err
	}
	return "", failure.Newf(failure.Invalid, "Invalid match entry partition %q: Partitions is a Consul Enterprise feature", n.partition)
}

// parseNameToWrite returns the service that a write refers to. It rejects other namespaces and partitions, because the
// write would affect another service with the same name.
func parseNameToWrite(param, text string) (string, error) {
	n, err := parseServiceName(param, text, false)
	if err != nil || isDefault(n.partition) && (isDefault(n.namespace) || n.namespace == entry.Wildcard) {
		return n.service, err
	}
	return "", failure.Newf(failure.BadRequest, "%s %q is invalid: Namespaces and Partitions are a Consul Enterprise feature", param, text)
}

// requiredParam returns a parameter that must occur exactly once. It can be empty.
func requiredParam(r *httpapi.Request, param string) (string, error) {
	if len(r.Query[param]) != 1 {
		return "", missingParamError(param)
	}
	return r.Query.Get(param), nil
}

func missingParamError(param string) error {
	return failure.Newf(failure.Invalid, "required query parameter '%s' not set", param)
}

// parseParamsToRead returns the source and destination parameters of a read.
func parseParamsToRead(r *httpapi.Request, allowSourcePeer bool) (source, destination serviceName, err error) {
	var names [2]serviceName
	for i, param := range []string{"source", "destination"} {
		text, err := requiredParam(r, param)
		if err == nil {
			names[i], err = parseServiceName(param, text, allowSourcePeer && i == 0)
		}
		if err != nil {
			return source, destination, err
		}
	}
	return names[0], names[1], nil
}

// parseParamsToWrite returns the services in the source and destination parameters of a write.
func parseParamsToWrite(r *httpapi.Request) (source, destination string, err error) {
	var names [2]string
	for i, param := range []string{"source", "destination"} {
		text, err := requiredParam(r, param)
		if err != nil || text == "" {
			return "", "", missingParamError(param)
		}
		if names[i], err = parseNameToWrite(param, text); err != nil {
			return "", "", err
		}
	}
	return names[0], names[1], nil
}

// checkNamesSet fails if the source or destination service is empty. prefix starts the error message.
func checkNamesSet(prefix, source, destination string) error {
	var problems []string
	if source == "" {
		problems = append(problems, "SourceName is missing")
	}
	if destination == "" {
		problems = append(problems, "DestinationName is missing")
	}
	if len(problems) == 0 {
		return nil
	}
	return failure.New(failure.Invalid, prefix+failure.FormatErrorList(problems...))
}

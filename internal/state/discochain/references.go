package discochain

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// References returns the other services whose entries are read to compile chains that contain e: the destinations of a
// router, splitter or resolver. Each name is returned once, in lower case.
func References(e entry.Entry) []string {
	var names []string
	switch e := e.(type) {
	case *entry.ServiceRouter:
		for _, r := range e.Routes {
			if r.Destination != nil {
				names = append(names, r.Destination.Service)
			}
		}
	case *entry.ServiceSplitter:
		for _, s := range e.Splits {
			names = append(names, s.Service)
		}
	case *entry.ServiceResolver:
		if e.Redirect != nil {
			names = append(names, e.Redirect.Service)
		}
		for _, f := range e.Failover {
			names = append(names, f.Service)
			for _, t := range f.Targets {
				names = append(names, t.Service)
			}
		}
	default:
		return nil
	}
	_, self := e.Key()
	for i, name := range names {
		names[i] = strings.ToLower(name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || name == strings.ToLower(self) })
}

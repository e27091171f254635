package preparedquery

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// Compile validates the template's type and returns its regular expression.
func (t *Template) Compile() (*regexp.Regexp, error) {
	if t.Type != NamePrefixMatch {
		return nil, failure.Newf(failure.Invalid, "Bad Template.Type '%s'", t.Type)
	}
	pattern, err := regexp.Compile(t.Regexp)
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "Bad Regexp: %w", err)
	}
	return pattern, nil
}

// ReplaceStrings returns a copy of s in which replace was applied to every string, except for map keys. It fails with
// Invalid on the first error.
func (s Service) ReplaceStrings(replace func(string) (string, error)) (_ Service, err error) {
	one := func(field, text string) string {
		if err != nil {
			return ""
		}
		replaced, cause := replace(text)
		if cause != nil {
			err = failure.Newf(failure.Invalid, "Bad evaluation for '%s' in Service.%s: %w", text, field, cause)
		}
		return replaced
	}
	list := func(field string, texts []string) []string {
		texts = slices.Clone(texts)
		for i, text := range texts {
			texts[i] = one(fmt.Sprintf("%s[%d]", field, i), text)
		}
		return texts
	}
	values := func(field string, texts map[string]string) map[string]string {
		texts = maps.Clone(texts)
		for _, key := range slices.Sorted(maps.Keys(texts)) {
			texts[key] = one(field+"["+key+"]", texts[key])
		}
		return texts
	}
	s.Service = one("Service", s.Service)
	s.SamenessGroup = one("SamenessGroup", s.SamenessGroup)
	s.Failover.Datacenters = list("Failover.Datacenters", s.Failover.Datacenters)
	s.Failover.Targets = slices.Clone(s.Failover.Targets)
	for i, t := range s.Failover.Targets {
		field := fmt.Sprintf("Failover.Targets[%d].", i)
		s.Failover.Targets[i] = Target{one(field+"Peer", t.Peer), one(field+"Datacenter", t.Datacenter)}
	}
	s.IgnoreCheckIDs = list("IgnoreCheckIDs", s.IgnoreCheckIDs)
	s.Near = one("Near", s.Near)
	s.Tags = list("Tags", s.Tags)
	s.NodeMeta = values("NodeMeta", s.NodeMeta)
	s.ServiceMeta = values("ServiceMeta", s.ServiceMeta)
	s.Peer = one("Peer", s.Peer)
	return s, err
}

// checkBasicTemplate fails if d is a template that servers before log format 7 reject: they know only variables and
// match with a constant argument. Log entries without Change.Validated must keep this outcome.
func (d *Definition) checkBasicTemplate() error {
	if d.Template.Type == "" {
		return nil
	}
	if _, err := d.Template.Compile(); err != nil {
		return err
	}
	_, err := d.Service.ReplaceStrings(func(text string) (string, error) {
		for _, found := range expressionRegexp().FindAllStringSubmatch(text, -1) {
			if found[0] != "$${" && (found[2] == "" || !isBasicExpression(strings.TrimSpace(found[1]))) {
				return "", fmt.Errorf("unsupported expression %s", found[0])
			}
		}
		return text, nil
	})
	return err
}

// expressionRegexp matches an escaped ${, or an expression and its closing brace.
var expressionRegexp = lazyregexp.New(`\$\$\{|\$\{([^}]*)(\}?)`)

func isBasicExpression(expression string) bool {
	if argument, ok := strings.CutPrefix(expression, "match("); ok {
		argument, closed := strings.CutSuffix(argument, ")")
		_, err := strconv.Atoi(strings.TrimSpace(argument))
		return closed && err == nil
	}
	return slices.Contains([]string{"name.full", "name.prefix", "name.suffix", "agent.segment"}, expression)
}

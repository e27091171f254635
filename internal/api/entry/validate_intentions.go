package entry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// MaxDescription is the maximum length of Source.Description in bytes.
const MaxDescription = 512

// SourceType is the only Type of a Source.
const SourceType = "consul"

// Precedence returns the precedence of the intention for a source and a destination. The matching intention with the
// highest precedence applies.
func Precedence(source, destination string) int {
	switch {
	case source != Wildcard && destination != Wildcard:
		return 9
	case destination != Wildcard:
		return 8
	case source != Wildcard:
		return 6
	default:
		return 5
	}
}

func (e *ServiceIntentions) normalizeAndValidate() error {
	if err := e.validateName(); err != nil {
		return err
	}
	if isPartialWildcard(e.Name) {
		return errors.New("Name: wildcard character '*' cannot be used with partial values") //nolint:staticcheck // Consul's text
	}
	if len(e.Sources) == 0 {
		return errors.New("At least one source is required") //nolint:staticcheck // Consul's text
	}
	seen := map[[2]string]bool{}
	for i, s := range e.Sources {
		if err := s.normalizeAndValidate(e.Name); err != nil {
			return fmt.Errorf("Sources[%d]%w", i, err)
		}
		key := [2]string{s.Name, s.Peer}
		if seen[key] {
			name := strconv.Quote(s.Name)
			if s.Peer != "" {
				name = fmt.Sprintf("peer(%q) %s", s.Peer, name)
			}
			return fmt.Errorf("Sources[%d] defines %s more than once", i, name) //nolint:staticcheck // Consul's text
		}
		seen[key] = true
	}
	if err := e.validateJWTProviders(); err != nil {
		return err
	}
	slices.SortStableFunc(e.Sources, func(a, b *Source) int { return cmp.Compare(b.Precedence, a.Precedence) })
	return nil
}

// validateJWTProviders checks that all JWT providers have a name.
func (e *ServiceIntentions) validateJWTProviders() error {
	all := []*IntentionJWT{e.JWT}
	for _, s := range e.Sources {
		for _, p := range s.Permissions {
			all = append(all, p.JWT)
		}
	}
	var errs errorList
	for _, j := range all {
		if j == nil {
			continue
		}
		for _, p := range j.Providers {
			if p.Name == "" {
				errs.addf("JWT provider name is required")
			}
		}
	}
	return errs.err()
}

func isPartialWildcard(name string) bool { return name != Wildcard && strings.Contains(name, Wildcard) }

// normalizeAndValidate validates s and fills in its computed fields. Error messages are meant to be appended to the
// source's path.
func (s *Source) normalizeAndValidate(destination string) error {
	switch {
	case s.Name == "":
		return errors.New(".Name is required")
	case isPartialWildcard(s.Name):
		return errors.New(".Name: wildcard character '*' cannot be used with partial values")
	case strings.Contains(s.Peer, Wildcard):
		return errors.New(".Peer: cannot use wildcard '*' in peer")
	case s.SamenessGroup != "":
		return errors.New(".SamenessGroup: Sameness groups are a Consul Enterprise feature.") //nolint:revive,staticcheck // Consul's text
	case len(s.Description) > MaxDescription:
		return fmt.Errorf(".Description exceeds maximum length %d", MaxDescription)
	case len(s.LegacyMeta) > 0 && s.LegacyID == "":
		return errors.New(".LegacyMeta must be omitted")
	case len(s.Permissions) == 0 && !isValidAction(s.Action):
		return errors.New(".Action must be set to 'allow' or 'deny'")
	case len(s.Permissions) > 0 && s.Action != "":
		return errors.New(".Action must be omitted if Permissions are specified")
	case len(s.Permissions) > 0 && destination == Wildcard:
		return errors.New(".Permissions cannot be specified on intentions with wildcarded destinations")
	case s.Type != "" && s.Type != SourceType:
		return errors.New(".Type must be set to 'consul'")
	}
	for i, p := range s.Permissions {
		if err := p.normalizeAndValidate(); err != nil {
			return fmt.Errorf(".Permissions[%d]%w", i, err)
		}
	}
	s.Type = SourceType
	s.Precedence = Precedence(s.Name, destination)
	return nil
}

func isValidAction(action string) bool {
	return action == api.IntentionAllow || action == api.IntentionDeny
}

func (p *Permission) normalizeAndValidate() error {
	if p == nil || !isValidAction(p.Action) {
		return errors.New(".Action must be set to 'allow' or 'deny'")
	}
	switch h := p.HTTP; {
	case h == nil:
		return errors.New(".HTTP is required")
	case h.PathExact == "" && h.PathPrefix == "" && h.PathRegex == "" && len(h.Header) == 0 && len(h.Methods) == 0:
		return errors.New(".HTTP should not be empty")
	default:
		err := httpMatchSpec{h.PathExact, h.PathPrefix, h.PathRegex, h.Header, nil, h.Methods, true}.normalizeAndValidate()
		if err != nil {
			return fmt.Errorf(".HTTP%w", err)
		}
		return nil
	}
}

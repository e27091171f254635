package catalog

// FormatNamedPorts is the log format that introduced Service.Ports. Earlier formats also reject a Port that is out of
// range.
const FormatNamedPorts = 7

// IsPortInRange reports whether Port is between 0 and 65535.
func (s *Service) IsPortInRange() bool { return s.Port >= 0 && s.Port <= 65535 }

// RequiredFormat returns the oldest log format that can store s, which may be nil.
func (s *Service) RequiredFormat() uint64 {
	if s != nil && (len(s.Ports) > 0 || !s.IsPortInRange()) {
		return FormatNamedPorts
	}
	return 0
}

// RequiredFormat implements store.Extended.
func (r *Registration) RequiredFormat() uint64 { return r.Service.RequiredFormat() }

// RequiredFormat implements store.Extended.
func (r *ScopedRegistration) RequiredFormat() uint64 { return r.Registration.RequiredFormat() }

package catalog

// FormatNamedPorts is the log format that introduced Service.Ports.
const FormatNamedPorts = 7

// RequiredFormat returns the oldest log format that can store s, which may be nil.
func (s *Service) RequiredFormat() uint64 {
	if s != nil && len(s.Ports) > 0 {
		return FormatNamedPorts
	}
	return 0
}

// RequiredFormat implements store.Extended.
func (r *Registration) RequiredFormat() uint64 { return r.Service.RequiredFormat() }

// RequiredFormat implements store.Extended.
func (r *ScopedRegistration) RequiredFormat() uint64 { return r.Registration.RequiredFormat() }

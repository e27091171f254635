package envoy

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// opaqueConfig is a proxy's or upstream's opaque config, as decoded from JSON. Key spelling varies: max_connections in
// registrations, MaxConnections in config entries. Numbers may be strings.
type opaqueConfig map[string]any

// lookup returns a setting, or nil. name is written like max_connections.
func (s opaqueConfig) lookup(name string) any {
	if v, ok := s[name]; ok {
		return v
	}
	plain := strings.ReplaceAll(name, "_", "")
	for key, v := range s {
		if strings.EqualFold(strings.ReplaceAll(key, "_", ""), plain) {
			return v
		}
	}
	return nil
}

func (s opaqueConfig) getString(name string) string {
	text, _ := s.lookup(name).(string)
	return text
}

// protocol returns the protocol in lower case. The default is tcp.
func (s opaqueConfig) protocol() string {
	return cmp.Or(strings.ToLower(s.getString("protocol")), protocolTCP)
}

// getInt returns a number that is not negative, and whether the setting exists.
func (s opaqueConfig) getInt(name string) (int, bool) {
	switch v := s.lookup(name).(type) {
	case float64:
		return max(int(v), 0), true
	case string:
		n, err := strconv.Atoi(v)
		return max(n, 0), err == nil
	default:
		return 0, false
	}
}

// getMilliseconds returns a duration, or the default.
func (s opaqueConfig) getMilliseconds(name string, fallback time.Duration) time.Duration {
	if n, ok := s.getInt(name); ok {
		return time.Duration(n) * time.Millisecond
	}
	return fallback
}

// getDuration returns a duration given as a string such as "3s" or as a number of nanoseconds. It returns 0 if there is
// none.
func (s opaqueConfig) getDuration(name string) time.Duration {
	if d, err := time.ParseDuration(s.getString(name)); err == nil {
		return d
	}
	n, _ := s.getInt(name)
	return time.Duration(n)
}

// getSection returns the settings below a name.
func (s opaqueConfig) getSection(name string) opaqueConfig {
	group, _ := s.lookup(name).(map[string]any)
	return group
}

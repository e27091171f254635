package envoy

import (
	"strconv"
	"strings"
	"time"
)

// settings are the free settings of a proxy or an upstream, as decoded from JSON. Their spelling varies: max_connections in
// registrations, MaxConnections in configuration entries. Numbers may be texts.
type settings map[string]any

// value returns a setting, or nil. name is written like max_connections.
func (s settings) value(name string) any {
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

func (s settings) text(name string) string {
	text, _ := s.value(name).(string)
	return text
}

// number returns a number that is not negative, and whether the setting exists.
func (s settings) number(name string) (int, bool) {
	switch v := s.value(name).(type) {
	case float64:
		return max(int(v), 0), true
	case string:
		n, err := strconv.Atoi(v)
		return max(n, 0), err == nil
	default:
		return 0, false
	}
}

// milliseconds returns a duration, or the default.
func (s settings) milliseconds(name string, standard time.Duration) time.Duration {
	if n, ok := s.number(name); ok {
		return time.Duration(n) * time.Millisecond
	}
	return standard
}

// duration returns a duration that is a text such as "3s", or a number of nanoseconds. It returns 0 if there is none.
func (s settings) duration(name string) time.Duration {
	if d, err := time.ParseDuration(s.text(name)); err == nil {
		return d
	}
	n, _ := s.number(name)
	return time.Duration(n)
}

// group returns the settings below a name.
func (s settings) group(name string) settings {
	group, _ := s.value(name).(map[string]any)
	return group
}

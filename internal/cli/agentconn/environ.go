package agentconn

// childEnviron returns the environment variables, as NAME=value, with which another ctl or a Consul client connects to
// the same agent. The user's variables that would change the connection are set to "". A context is passed by name, so
// that its protection and its other addresses apply too.
func (s *resolvedSettings) childEnviron(token string) []string {
	name := ""
	switch s.originOf("http-addr") {
	case fromFlag, fromCtlEnv:
		// An address variable would cause the context to be ignored.
	default:
		if s.activeContext() != nil {
			name = s.context.name
		}
	}
	out := []string{ContextEnv + "=" + name}
	for _, set := range Settings() {
		if set.Env == "" {
			continue
		}
		value, from := s.getString(set.Name), s.originOf(set.Name)
		switch set.Name {
		case "token":
			value = token
		case "token-file", "token-command":
			value = "" // replaced by the token itself
		}
		ctlValue := value
		if name != "" && (from.isContext() || from == fromDefault) {
			ctlValue = "" // the context contains it
		}
		if set.Name == "token" && name != "" && s.originOf(s.effectiveTokenSettingName()).isContext() {
			ctlValue = ""
		}
		out = append(out, ctlPrefix+set.Env+"="+ctlValue)
		if !set.CtlOnly {
			out = append(out, consulPrefix+set.Env+"="+value)
		}
	}
	return out
}

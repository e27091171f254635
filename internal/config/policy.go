package config

// ACLDefaultAllow reports whether requests that match no ACL rule are allowed. A running cluster that enables ACLs
// denies them.
func (r *Runtime) ACLDefaultAllow() bool { return r.ACL.Enabled && r.ACL.DefaultPolicy != "deny" }

// IntentionDefaultAllow reports whether connections between services that match no intention are allowed. Enabling ACLs
// in a running cluster does not change it, because that would cut off all traffic at once.
func (r *Runtime) IntentionDefaultAllow() bool {
	if r.DefaultIntentionPolicy != "" {
		return r.DefaultIntentionPolicy == "allow"
	}
	return !r.ACL.Enabled || r.ACL.DefaultPolicy != "deny"
}

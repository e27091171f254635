// Package joinspec parses the entries of retry_join that contain a provider instead of an address,
// such as "provider=aws tag_key=role tag_value=server".
//
// It checks the arguments of each provider without a network, so that `ctl validate` finds errors
// on any machine. Package provider sends the requests.
//
// Entries contain credentials, so errors and [Entry.String] contain only values that are known to
// be public.
//
// Source: Consul, "Cloud auto-join"; README of github.com/hashicorp/go-discover.
package joinspec

// Package joinspec parses retry_join entries that contain a provider instead of an address, such as "provider=aws
// tag_key=role tag_value=server".
//
// It checks each provider's arguments offline, so that `ctl validate` finds errors on any host. Package provider sends
// the requests.
//
// Entries contain credentials, so errors and [Entry.String] contain only values that are known to be public.
//
// Source: Consul, "Cloud auto-join"; README of github.com/hashicorp/go-discover.
package joinspec

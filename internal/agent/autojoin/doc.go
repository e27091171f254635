// Package autojoin queries cloud providers, Kubernetes and external commands for the addresses to join, as configured
// in retry_join.
//
// Each provider needs only one read-only request, so this package does not use their SDKs. The exceptions are AWS and
// Google credentials and AWS request signing, which are hard to implement.
//
// Invariants:
//
//   - An invalid response is an error that includes the provider's message.
//   - Every query has a timeout and a size limit.
//   - No error contains a secret.
//
// Source: the providers' public API references; for the arguments, Consul's "Cloud auto-join".
package autojoin

// Package autojoin queries cloud providers, Kubernetes and programs for the addresses to join, as
// configured in retry_join.
//
// Each provider needs only one read-only request, so this package does not use their client
// libraries. The exceptions are the credentials of AWS and Google and the signature of AWS, which
// are hard to implement.
//
// Rules:
//
//   - An invalid response is an error with the reason that the provider gives.
//   - Time and size of a query are limited.
//   - No error contains a secret.
//
// Source: the public API references of the providers; for the arguments Consul, "Cloud auto-join".
package autojoin

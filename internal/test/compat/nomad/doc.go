// Package nomad tests that Nomad runs a job with plain services, a sidecar and gateways on ctl, with the policies in
// docs/how-to/nomad.md. It contains only tests.
//
// By default, the test replays the requests and command lines in testdata/recorded.txt. `make long nomad` runs the
// nomad binary in PATH instead, which requires root. Nomad then runs in its own namespaces, because it probes cloud
// metadata addresses and changes mounts, interfaces and firewall rules.
package nomad

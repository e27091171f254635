// Package doctor tests `ctl doctor` on clusters with one fault each, of real agents with real
// disks, clocks and networks.
//
// Only faults that need real agents belong here; package cli/doctor tests the findings for given
// answers. Each test lists all expected findings. A further finding fails the test, as does one
// without evidence or fix.
package doctor

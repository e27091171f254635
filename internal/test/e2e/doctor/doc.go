// Package doctor tests `ctl doctor` on clusters of real agents with real disks, clocks and networks, each with one
// fault.
//
// Only faults that need real agents belong here; doctor's unit tests check the findings for given responses. Each test
// lists all expected findings. An extra finding fails the test, as does one without evidence or a fix.
package doctor

//go:build !linux

package main

// runAsInitIfProcess1 does nothing: only in a Linux container is ctl process 1.
func runAsInitIfProcess1() {}

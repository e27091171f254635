//go:build !linux

// Package ptyterm provides a pseudo-terminal for tests and benchmarks. It supports only Linux.
package ptyterm

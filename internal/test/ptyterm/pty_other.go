//go:build !linux

// Package ptyterm provides a pseudo terminal for tests and measurements. It supports only Linux.
package ptyterm

//go:build !linux

// Command tui measures the dashboard. It supports only Linux.
package main

import (
	"fmt"
	"os"
)

func main() {
	fmt.Fprintln(os.Stderr, "bench-tui: pseudo terminals are measured on Linux only")
	os.Exit(1)
}

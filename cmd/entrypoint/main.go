//go:build linux

// Command entrypoint is the entry point of the ctl container image. It accepts the arguments and environment variables
// of Consul's image, and execs the binary they select, which therefore receives signals directly:
//
//	entrypoint agent -server    ctl agent, with the container's directories and settings
//	entrypoint members          another ctl command
//	entrypoint sh               another binary, if the image has one
//
// Each variable has a CTL_ and a CONSUL_ name; the former wins. docs/how-to/containers.md lists them.
//
// When run as root, it chowns the data directory and continues as the ctl user. Otherwise it changes nothing but
// local.json, in the config directory or, failing that, the data directory.
package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
)

// Shell exit codes for commands that cannot be run.
const (
	exitError    = 1
	exitNotFound = 127
)

func main() {
	c := container{LookupEnv: os.LookupEnv, FirstIPv4: firstIPv4, IsCommand: isCommand}
	if err := run(c, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "entrypoint:", err)
		if errors.Is(err, exec.ErrNotFound) {
			os.Exit(exitNotFound)
		}
		os.Exit(exitError)
	}
}

// run execs the selected binary. It returns only on failure.
func run(c container, args []string) error {
	argv, err := c.buildArgv(args)
	if err != nil {
		return err
	}
	binary, err := exec.LookPath(argv[0])
	if err != nil {
		return fmt.Errorf("%q is not a ctl command or an executable in this image: %w", argv[0], exec.ErrNotFound)
	}
	if argv[0] == ctl || argv[0] == consul {
		if err := c.dropPrivileges(os.Stderr); err != nil {
			return err
		}
		flags, err := c.writeLocalConfig()
		if err != nil {
			return err
		}
		if len(argv) > 1 && argv[1] == "agent" {
			c.warnIfDataDirUnwritable(os.Stderr)
			argv = append(argv, flags...)
		}
	}
	return fmt.Errorf("run %s: %w", binary, syscall.Exec(binary, argv, os.Environ()))
}

// isCommand reports whether ctl has a command with this name.
func isCommand(name string) bool {
	help := exec.Command(ctl, "help", name)
	help.Stdout, help.Stderr = io.Discard, io.Discard
	return help.Run() == nil
}

// firstIPv4 returns the first IPv4 address of a network interface.
func firstIPv4(name string) (netip.Addr, error) {
	i, err := net.InterfaceByName(name)
	if err != nil {
		return netip.Addr{}, err
	}
	all, err := i.Addrs()
	if err != nil {
		return netip.Addr{}, err
	}
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil {
			return netip.AddrFrom4([4]byte(n.IP.To4())), nil
		}
	}
	return netip.Addr{}, errors.New("the interface has no IPv4 address")
}

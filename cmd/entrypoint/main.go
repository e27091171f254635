//go:build linux

// Command entrypoint is the first program of a container with ctl. It accepts the arguments and environment variables of
// Consul's image, and replaces itself by the program that they select, which therefore receives the signals:
//
//	entrypoint agent -server    ctl agent, with the directories and settings of the container
//	entrypoint members          another command of ctl
//	entrypoint sh               another program, in an image that has one
//
// Each variable has a name with CTL_ and one with CONSUL_; the first one wins. docs/how-to/containers.md lists them.
//
// A container of user root changes the owner of the data directory and continues as the user ctl. In all other containers
// this program changes nothing but local.json, in the configuration directory or else in the data directory.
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

// Exit codes of shells for programs that cannot be run.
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

// run replaces this process. It returns only if that fails.
func run(c container, args []string) error {
	argv, err := c.command(args)
	if err != nil {
		return err
	}
	program, err := exec.LookPath(argv[0])
	if err != nil {
		return fmt.Errorf("%q is neither a command of ctl nor a program in this image: %w", argv[0], exec.ErrNotFound)
	}
	if argv[0] == ctl || argv[0] == consul {
		if err := c.changeUser(os.Stderr); err != nil {
			return err
		}
		option, err := c.writeLocalConfig()
		if err != nil {
			return err
		}
		if len(argv) > 1 && argv[1] == "agent" {
			c.checkData(os.Stderr)
			argv = append(argv, option...)
		}
	}
	return fmt.Errorf("run %s: %w", program, syscall.Exec(program, argv, os.Environ()))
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
	return netip.Addr{}, errors.New("it has no IPv4 address")
}

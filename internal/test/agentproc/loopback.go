package agentproc

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
)

// loopbackBlocks is the number of blocks of 250 addresses that Loopback chooses from.
const loopbackBlocks = 120 * 250

// Allocator reserves loopback addresses. The zero value is ready. Safe for
// concurrent use.
type Allocator struct{ next atomic.Int64 }

// Loopback returns n addresses in 127.0.0.0/8 that no other call returns, even in another process, until this process
// exits. Agents on them can all use the standard ports. Linux accepts the whole range; macOS and FreeBSD accept only
// addresses added to lo0, and there other processes may get the same addresses.
func (a *Allocator) Loopback(n int) []string {
	var prefix [3]byte
	for range loopbackBlocks {
		// The PID makes it likely that the first block is free.
		block := (os.Getpid()*7 + int(a.next.Add(1))) % loopbackBlocks
		prefix = [3]byte{127, byte(100 + block/250), byte(1 + block%250)}
		if reserveBlock([4]byte{prefix[0], prefix[1], prefix[2], 1}) {
			break
		}
	}
	out := make([]string, n)
	for i := range out {
		out[i] = fmt.Sprintf("%d.%d.%d.%d", prefix[0], prefix[1], prefix[2], 2+i)
	}
	return out
}

// CanListen returns an error unless a process can listen on host.
func CanListen(host string) error {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return err
	}
	return l.Close()
}

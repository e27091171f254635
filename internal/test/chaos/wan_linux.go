package chaos

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// wan forwards packets between datacenters. The bridge of each datacenter has a tap device: this process
// reads the frames for other datacenters from it and writes them to their tap devices after the delay.
// Not every kernel can delay packets itself.
type wan struct {
	sites []*netnsFabric
	taps  []*os.File
	delay time.Duration
	links map[link]chan frame
	done  sync.WaitGroup

	mu   sync.RWMutex
	cuts []dropRule
}

// link is a direction between two datacenters.
type link struct{ from, to int }

// dropRule is a rule that drops the packets between two networks in one direction.
type dropRule struct{ from, to netip.Prefix }

// frame is an Ethernet frame with its delivery time.
type frame struct {
	data []byte
	due  time.Time
}

const (
	// maxFrame is the size of the largest frame: the kernel splits larger packets for a tap device.
	maxFrame = 2048
	// queuedFrames bounds the frames in flight in one direction. Further frames are dropped, as by a congested router.
	queuedFrames = 1 << 14
)

// NewWAN returns the networks of datacenters with the given number of servers each. delay is the one-way latency. It
// needs root and iproute2.
func NewWAN(sites, servers int, delay time.Duration) (WAN, error) {
	if _, err := exec.LookPath("ip"); err != nil || os.Geteuid() != 0 {
		return nil, ErrNoIsolation
	}
	removeStaleNamespaces()
	w := &wan{delay: delay, links: map[link]chan frame{}}
	for i := range sites {
		if err := w.addSite(servers, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 77, byte(i + 1), 0}), 24)); err != nil {
			_ = w.Close() // err is the cause
			return nil, err
		}
	}
	for from := range sites {
		for to := range sites {
			if from != to {
				queue := make(chan frame, queuedFrames)
				w.links[link{from, to}] = queue
				w.done.Go(func() { deliverFrames(queue, w.taps[to]) })
			}
		}
	}
	for i := range sites {
		w.done.Go(func() { w.readFrames(i) })
	}
	return w, nil
}

// addSite makes the network of a datacenter and connects its bridge to a tap device.
func (w *wan) addSite(servers int, network netip.Prefix) error {
	site, err := newNetnsFabric(servers, network)
	if err != nil {
		return err
	}
	w.sites = append(w.sites, site)
	var tap *os.File
	if err := runInNamespace(site.hubNamespace(), func() (err error) {
		tap, err = openTap("wan0")
		return err
	}); err != nil {
		return fmt.Errorf("tap device: %w", err)
	}
	w.taps = append(w.taps, tap)
	return runCommand("ip", "-n", site.hubNamespace(), "link", "set", "wan0", "master", "br0", "up")
}

// openTap creates a tap device in the namespace of the calling thread. Closing the file deletes it.
func openTap(name string) (*os.File, error) {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), name), nil
}

// readFrames queues the frames that a datacenter sends to others, until its tap device is closed.
func (w *wan) readFrames(site int) {
	defer func() {
		for l, queue := range w.links {
			if l.from == site {
				close(queue)
			}
		}
	}()
	buffer := make([]byte, maxFrame)
	for {
		n, err := w.taps[site].Read(buffer)
		if err != nil {
			return
		}
		from, to, ok := packetAddrs(buffer[:n])
		if !ok || w.isCut(from, to) {
			continue
		}
		for other := range w.sites {
			if other == site || !w.Network(other).Contains(to) {
				continue
			}
			select {
			case w.links[link{site, other}] <- frame{append([]byte(nil), buffer[:n]...), time.Now().Add(w.delay)}:
			default: // the queue is full
			}
		}
	}
}

// deliverFrames writes each frame when it is due.
func deliverFrames(queue <-chan frame, tap *os.File) {
	for f := range queue {
		time.Sleep(time.Until(f.due))
		_, _ = tap.Write(f.data) // a lost packet
	}
}

// packetAddrs returns the source and destination addresses of an IPv4 or ARP packet.
func packetAddrs(data []byte) (from, to netip.Addr, ok bool) {
	const header = 14 // Ethernet header size
	if len(data) < header+28 {
		return from, to, false
	}
	source, target := 0, 0
	switch uint16(data[12])<<8 | uint16(data[13]) {
	case unix.ETH_P_IP:
		source, target = header+12, header+16
	case unix.ETH_P_ARP:
		source, target = header+14, header+24
	default:
		return from, to, false
	}
	return netip.AddrFrom4([4]byte(data[source:])), netip.AddrFrom4([4]byte(data[target:])), true
}

func (w *wan) isCut(from, to netip.Addr) bool {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.cuts {
		if c.from.Contains(from) && c.to.Contains(to) {
			return true
		}
	}
	return false
}

func (w *wan) Site(i int) Fabric          { return w.sites[i] }
func (w *wan) Network(i int) netip.Prefix { return w.sites[i].network }

func (w *wan) Cut(from, to netip.Prefix) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts = append(w.cuts, dropRule{from, to})
}

func (w *wan) Heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts = nil
}

func (w *wan) Close() error {
	var errs []error
	for _, tap := range w.taps {
		errs = append(errs, tap.Close())
	}
	w.done.Wait()
	for _, site := range w.sites {
		errs = append(errs, site.Close())
	}
	return errors.Join(errs...)
}

package netlab

import (
	"container/heap"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Impairment describes what a relay does to the packets of a host, in both directions. The relay runs in user space
// because not every kernel has netem.
type Impairment struct {
	Delay, Jitter time.Duration // a packet waits for Delay plus up to Jitter, which reorders packets
	InOrder       bool          // a packet also waits for those before it, as in the queue of a router
	Duplicate     float64       // probability that a packet is sent twice
	Loss          float64       // probability that a packet is dropped
	Rate          int           // bytes per second; 0 means no limit
}

// maxUnderWay is the queue length in each direction, in packets. A full queue drops packets, as a router does.
const maxUnderWay = 2000

// RelayStats counts the packets that a relay has handled.
type RelayStats struct{ Forwarded, Delayed, Duplicated, Lost, Overtaken atomic.Int64 }

// Relay puts a relay between a host and the bridge. The relay impairs the traffic until end is called.
func (l *Lab) Relay(h *Host, w Impairment) (did *RelayStats, end func()) {
	l.T.Helper()
	l.wholePackets()
	port := h.port()
	in, out := "in"+port, "out"+port // a veth pair from the relay to the bridge
	l.IP("-n", l.hub, "link", "add", in, "type", "veth", "peer", "name", out)
	for _, dev := range []string{in, out} {
		l.IP("-n", l.hub, "link", "set", dev, "up")
	}

	host, bridge := l.packets(port), l.packets(in)
	l.IP("-n", l.hub, "link", "set", port, "nomaster")
	l.IP("-n", l.hub, "link", "set", out, "master", "br0")

	did = &RelayStats{}
	var work sync.WaitGroup
	stop := make(chan struct{})
	work.Go(func() { w.forward(did, host, bridge, stop) })
	work.Go(func() { w.forward(did, bridge, host, stop) })
	return did, sync.OnceFunc(func() {
		close(stop)
		work.Wait()
		_ = unix.Close(host)
		_ = unix.Close(bridge)
		for _, args := range [][]string{{"link", "del", in}, {"link", "set", port, "master", "br0"}} {
			if out, err := exec.Command("ip", append([]string{"-n", l.hub}, args...)...).CombinedOutput(); err != nil {
				l.T.Errorf("ip: %v: %s", err, out)
			}
		}
	})
}

// port returns the name of the bridge's end of the host's veth pair.
func (h *Host) port() string { return fmt.Sprint("p", h.Addr.As4()[3]) }

// packets opens a raw socket for the Ethernet frames of an interface in the bridge's namespace.
func (l *Lab) packets(dev string) (socket int) {
	l.T.Helper()
	err := In(filepath.Join(namespaces, l.hub), func() error {
		ifc, err := net.InterfaceByName(dev)
		if err != nil {
			return err
		}
		all := int(uint16(unix.ETH_P_ALL)<<8 | uint16(unix.ETH_P_ALL)>>8) // in network byte order
		if socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, all); err != nil {
			return err
		}
		return errors.Join(
			unix.SetsockoptInt(socket, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1), // do not read back our own frames
			unix.SetsockoptInt(socket, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20),
			unix.Bind(socket, &unix.SockaddrLinklayer{Protocol: uint16(all), Ifindex: ifc.Index}),
		)
	})
	if err != nil {
		l.T.Fatalf("opening a raw socket on %s: %v", dev, err)
	}
	return socket
}

// wholePackets turns off checksum and segmentation offload on all hosts. The relay needs frames as they are on a wire:
// no larger than the MTU, and with checksums.
func (l *Lab) wholePackets() {
	l.T.Helper()
	for _, h := range l.Hosts {
		err := In(h.Path(), func() error {
			socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			defer unix.Close(socket)
			for _, command := range []uint32{unix.ETHTOOL_STXCSUM, unix.ETHTOOL_STSO, unix.ETHTOOL_SGSO, unix.ETHTOOL_SGRO} {
				value := struct{ command, data uint32 }{command, 0}
				req := struct {
					name [unix.IFNAMSIZ]byte
					data unsafe.Pointer
					_    [16]byte
				}{data: unsafe.Pointer(&value)}
				copy(req.name[:], "eth0")
				if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(socket), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&req))); errno != 0 {
					return fmt.Errorf("ethtool %d: %w", command, errno)
				}
			}
			return nil
		})
		if err != nil {
			l.T.Fatalf("turning off offloading in %s: %v", h.NS, err)
		}
	}
}

// flight is a packet in the relay's queue.
type flight struct {
	due    time.Time
	number int
	frame  []byte
}

// flights is a min-heap of packets, ordered by the time at which they are due.
type flights []flight

func (f flights) Len() int { return len(f) }

func (f flights) Less(i, j int) bool { return f[i].due.Before(f[j].due) }

func (f flights) Swap(i, j int) { f[i], f[j] = f[j], f[i] }

func (f *flights) Push(x any) { *f = append(*f, x.(flight)) }

func (f *flights) Pop() any {
	last := (*f)[len(*f)-1]
	*f = (*f)[:len(*f)-1]
	return last
}

// forward relays packets from one socket to the other until stop is closed, which it notices within 5 ms.
func (w Impairment) forward(did *RelayStats, from, to int, stop <-chan struct{}) {
	var (
		waiting flights
		clear   time.Time // when the rate-limited link is next idle
		last    time.Time // when the previous packet is due
		number  int       // of the last packet that was read
		latest  int       // the highest number that was forwarded
		b       = make([]byte, 1<<16)
	)
	for {
		select {
		case <-stop:
			return
		default:
		}

		// Send the packets that are due.
		now := time.Now()
		for len(waiting) > 0 && !waiting[0].due.After(now) {
			f := heap.Pop(&waiting).(flight)
			if f.number < latest {
				did.Overtaken.Add(1)
			}
			latest = max(latest, f.number)
			_, _ = unix.Write(to, f.frame) // a failed write is a lost packet
			did.Forwarded.Add(1)
		}

		// Read a packet, unless a queued one is due first.
		wait := 5 * time.Millisecond
		if len(waiting) > 0 {
			wait = min(wait, time.Until(waiting[0].due))
		}
		if poll := []unix.PollFd{{Fd: int32(from), Events: unix.POLLIN}}; !ready(poll, wait) {
			continue
		}
		n, err := unix.Read(from, b)
		if err != nil || n == 0 {
			continue
		}
		number++

		// Drop it, or queue it once or twice.
		if len(waiting) >= maxUnderWay || rand.Float64() < w.Loss {
			did.Lost.Add(1)
			continue
		}
		copies := 1
		if rand.Float64() < w.Duplicate {
			copies = 2
			did.Duplicated.Add(1)
		}
		for range copies {
			due := time.Now()
			if w.Rate > 0 {
				if clear.Before(due) {
					clear = due
				}
				clear = clear.Add(time.Duration(n) * time.Second / time.Duration(w.Rate))
				due = clear
			}
			due = due.Add(w.Delay)
			if w.Jitter > 0 {
				due = due.Add(rand.N(w.Jitter))
			}
			if w.InOrder && !due.After(last) {
				due = last.Add(time.Nanosecond)
			}
			last = due
			did.Delayed.Add(1)
			heap.Push(&waiting, flight{due, number, append([]byte(nil), b[:n]...)})
		}
	}
}

// ready waits until a socket is readable. It uses ppoll because poll cannot wait for less than a millisecond.
func ready(fds []unix.PollFd, wait time.Duration) bool {
	t := unix.NsecToTimespec(max(0, wait.Nanoseconds()))
	n, err := unix.Ppoll(fds, &t, nil)
	return err == nil && n > 0
}

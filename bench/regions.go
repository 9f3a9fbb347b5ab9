package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// regionDelays has the time of one way between three regions. The first region writes.
var regionDelays = [3][3]time.Duration{
	{0, 80 * time.Millisecond, 150 * time.Millisecond},
	{80 * time.Millisecond, 0, 110 * time.Millisecond},
	{150 * time.Millisecond, 110 * time.Millisecond, 0},
}

// runRegions measures a cluster with one node in each region. The nodes reach each other through relays on loopback,
// because not every kernel has netem.
func runRegions(ctx context.Context, r *Result, o options) error {
	const id, rate = "regions", 300
	rounds, d := 3, 3500*time.Millisecond
	if o.quick {
		rounds, d = 1, 300*time.Millisecond
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var relays sync.WaitGroup
	defer relays.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := regionCluster(ctx, o.program, dir, &relays)
	if err != nil {
		return err
	}
	s, err := watchRevokd(ctx, c)
	if err != nil {
		return err
	}
	defer s.stop()
	s.write = revoker(c.nodes[:1], quorumAck())
	far := slices.Max(regionDelays[0][:])
	r.table(Table{
		ID: id, Title: fmt.Sprintf("3 regions, 80, 110 and 150 ms apart one way, %d logouts/s in one of them", rate),
		Note: "p50, p99: from when a logout was due until the subscriber in the last region has it. The delay: 150 ms to " +
			"that region. ack: until the answer, which needs the way to the nearest region and back, 160 ms. " +
			"Relays delay the sessions between the nodes, and lose nothing.",
	})
	for round := range rounds + 1 {
		span := d
		if round == 0 { // it warms up
			span /= 6
		}
		m, err := s.spread(ctx, rate, span, 1)
		switch {
		case err != nil:
			return err
		case m.unseen > 0:
			return fmt.Errorf("%d sightings are missing", m.unseen)
		case time.Duration(m.fromDue.Min()) < far*99/100: // the histogram rounds
			return errors.New("a record has gone past the relays")
		case round == 0:
			continue
		}
		for _, q := range supported(m.ack) {
			name, took := fmt.Sprintf("p%g", q), m.fromDue.ValueAtQuantile(q)
			r.add(id, revokdQuorum, name, "ms", in("ms", took), nil)
			r.add(id, revokdQuorum, name+" over the delay", "x", float64(took)/float64(far), nil)
			r.add(id, revokdQuorum, "ack "+name, "ms", in("ms", m.ack.ValueAtQuantile(q)), nil)
		}
	}
	return nil
}

// regionCluster starts a node in each region. Each node gives the others the address of its relay. The relays end with
// ctx.
func regionCluster(ctx context.Context, program, dir string, relays *sync.WaitGroup) (*cluster, error) {
	c := &cluster{program: program, home: dir, client: h2c()}
	var ports []int
	for i := range regionDelays {
		port, err := freePort()
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
		c.nodes = append(c.nodes, &agent{name: fmt.Sprintf("n%d", i+1), port: fmt.Sprint(port)})
	}
	var pids sync.Map // by region
	for to, a := range c.nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			c.stop()
			return nil, err
		}
		relays.Go(func() {
			relay(ctx, l, fmt.Sprint("127.0.0.1:", ports[to]), func(conn net.Conn) (time.Duration, bool) {
				for from := range regionDelays {
					if pid, ok := pids.Load(from); ok && dialedBy(conn, pid.(int)) {
						return regionDelays[from][to], true
					}
				}
				return 0, false
			})
		})
		c.args = []string{"--api-advertise", l.Addr().String()}
		if err := c.start(ctx, a); err != nil {
			c.stop()
			return nil, err
		}
		pids.Store(to, a.proc.Pid())
	}
	if err := c.voters(ctx, len(c.nodes)); err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}

// dialedBy reports whether a process holds the other end of a connection on loopback. See proc_net_tcp(5).
func dialedBy(conn net.Conn, pid int) bool {
	table, _ := os.ReadFile("/proc/net/tcp") // without it no line matches
	port := func(a net.Addr) string { return fmt.Sprintf(":%04X", a.(*net.TCPAddr).Port) }
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) < 10 || !strings.HasSuffix(f[1], port(conn.RemoteAddr())) ||
			!strings.HasSuffix(f[2], port(conn.LocalAddr())) {
			continue
		}
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
		for _, file := range files {
			if target, _ := os.Readlink(file); target == "socket:["+f[9]+"]" {
				return true
			}
		}
	}
	return false
}

// relay passes connections on to an address until ctx ends. It closes a connection for which delayOf has no delay.
func relay(ctx context.Context, l net.Listener, to string, delayOf func(net.Conn) (time.Duration, bool)) {
	var conns sync.WaitGroup
	defer conns.Wait()
	context.AfterFunc(ctx, func() { _ = l.Close() })
	for {
		near, err := l.Accept()
		if err != nil {
			return
		}
		conns.Go(func() {
			defer near.Close()
			defer context.AfterFunc(ctx, func() { _ = near.Close() })()
			delay, ok := delayOf(near)
			if !ok {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				return
			}
			conns.Go(func() { copyLater(near, far, delay) })
			copyLater(far, near, delay)
		})
	}
}

// copyLater writes each piece of src to dst a delay after it has come. It closes dst after the last piece.
func copyLater(dst, src net.Conn, delay time.Duration) {
	type piece struct {
		data []byte
		due  time.Time
	}
	way := make(chan piece, 4096)
	go func() {
		defer close(way)
		for b := make([]byte, 64<<10); ; {
			n, err := src.Read(b)
			if err != nil {
				return
			}
			way <- piece{slices.Clone(b[:n]), time.Now().Add(delay)}
		}
	}()
	defer dst.Close()
	for p := range way {
		time.Sleep(time.Until(p.due)) // the way between the regions
		_, _ = dst.Write(p.data)      // the other direction notices a broken connection
	}
}

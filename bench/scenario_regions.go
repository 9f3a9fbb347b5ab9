package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// regionDelays has the one-way delays between three regions. The first region writes.
var regionDelays = [3][3]time.Duration{
	{0, 80 * time.Millisecond, 150 * time.Millisecond},
	{80 * time.Millisecond, 0, 110 * time.Millisecond},
	{150 * time.Millisecond, 110 * time.Millisecond, 0},
}

const regionsTable = "Propagation to three regions, 300 revocations/s in one of them"

// regionCurves are the arrivals in each region, and then the answer to the writer.
var regionCurves = []string{"the writer's region", "80 ms away", "150 ms away", "acknowledged by a quorum"}

var regionPercentiles = []int{1, 10, 25, 50, 75, 90, 99}

func percentile(percent int) metric { return metric(fmt.Sprint("p", percent)) }

func measureRegions(ctx context.Context, r *rig) error {
	nodes, err := r.startRegions(ctx)
	if err != nil {
		return err
	}
	s, err := r.revokdSystem(ctx, nodes)
	if err != nil {
		return err
	}
	s.writeToFirstNode()

	spans := []time.Duration{2 * time.Second, 6 * time.Second} // the first one warms up
	if r.quick {
		spans = []time.Duration{time.Second / 2}
	}
	fmt.Println("   " + regionsTable)
	var p propagation
	for _, span := range spans {
		if p, err = s.propagate(ctx, 300, span); err != nil {
			return err
		}
	}

	// Group the latencies by region. All writes went to region 0, so none can be below the delay from there.
	curves := make([][]time.Duration, len(nodes))
	for _, arrivals := range p.arrivals {
		for region, took := range arrivals {
			if took < regionDelays[0][region] {
				return errors.New("a revocation has bypassed the relays")
			}
			curves[region] = append(curves[region], took)
		}
	}

	for i, curve := range append(curves, p.acks) {
		for _, percent := range regionPercentiles {
			r.add(regionsTable, regionCurves[i], percentile(percent), quantile(curve, percent).Seconds())
		}
	}
	return nil
}

// startRegions starts a node in each region. Each advertises relays, whose delay depends on the sending node.
func (r *rig) startRegions(ctx context.Context) (nodes []*node, err error) {
	gossip, err := freeAddrs(len(regionDelays))
	if err != nil {
		return nil, err
	}

	var pids sync.Map // by region
	for to := range regionDelays {
		// The sender of gossip is recognized by its address.
		delays := map[string]time.Duration{}
		for from, addr := range gossip {
			delays[addr] = regionDelays[from][to]
		}
		advertised, err := r.gossipRelay(gossip[to], delays)
		if err != nil {
			return nil, err
		}
		n, err := r.newNode(fmt.Sprint("n", to+1), "--gossip-addr", gossip[to], "--gossip-advertise", advertised)
		if err != nil {
			return nil, err
		}

		// The sender of an API call is recognized by the process that dialed the connection.
		relay, err := r.relay(n.addr, func(c net.Conn) (time.Duration, bool) {
			for from := range regionDelays {
				pid, ok := pids.Load(from)
				if ok && dialedBy(c, pid.(int)) {
					return regionDelays[from][to], true
				}
			}
			return 0, false
		})
		if err != nil {
			return nil, err
		}

		if err := n.start(ctx, append(joining(nodes), "--api-advertise", relay)...); err != nil {
			return nil, err
		}
		pids.Store(to, n.proc.Pid())
		nodes = append(nodes, n)
	}
	return nodes, awaitVoters(ctx, nodes)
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

package main

import (
	"net"
	"slices"
	"time"
)

// relay listens on loopback, and passes connections on to an address. It delays both directions by what delayOf says,
// and closes a connection for which that has no answer. Unlike netem, this needs no root and works with every kernel.
func (r *rig) relay(to string, delayOf func(net.Conn) (time.Duration, bool)) (addr string, err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	r.onExit(func() { _ = l.Close() })
	pass := func(near net.Conn) {
		defer near.Close()
		delay, ok := delayOf(near)
		if !ok {
			return
		}
		far, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		go copyLater(far, near, delay)
		copyLater(near, far, delay)
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			go pass(near)
		}
	}()
	return l.Addr().String(), nil
}

func (r *rig) fixedRelay(to string, delay time.Duration) (addr string, err error) {
	return r.relay(to, func(net.Conn) (time.Duration, bool) { return delay, true })
}

// gossipRelay delays UDP by the address of its sender, and drops that of others. TCP on the same port carries only
// membership, and is not delayed.
func (r *rig) gossipRelay(to string, delays map[string]time.Duration) (addr string, err error) {
	dst, err := net.ResolveUDPAddr("udp", to)
	if err != nil {
		return "", err
	}
	addr, err = r.fixedRelay(to, 0)
	if err != nil {
		return "", err
	}
	c, err := net.ListenPacket("udp", addr)
	if err != nil {
		return "", err
	}
	r.onExit(func() { _ = c.Close() })
	go func() {
		for b := make([]byte, 64<<10); ; {
			n, from, err := c.ReadFrom(b)
			if err != nil {
				return
			}
			if delay, ok := delays[from.String()]; ok {
				packet := slices.Clone(b[:n])
				time.AfterFunc(delay, func() { _, _ = c.WriteTo(packet, dst) }) // UDP may lose it
			}
		}
	}()
	return addr, nil
}

// copyLater writes each piece of src to dst a delay after its arrival, and closes dst after the last one.
func copyLater(dst, src net.Conn, delay time.Duration) {
	defer dst.Close()
	t, err := newTimer()
	if err != nil {
		return
	}
	defer t.Close()
	type piece struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan piece, 4096)
	go func() {
		defer close(inFlight)
		for b := make([]byte, 64<<10); ; {
			n, err := src.Read(b)
			if err != nil {
				return
			}
			inFlight <- piece{slices.Clone(b[:n]), time.Now().Add(delay)}
		}
	}()
	for p := range inFlight {
		if t.sleepUntil(p.due) != nil {
			return
		}
		_, _ = dst.Write(p.data) // the other direction notices a broken connection
	}
}

// delayFor finds the one-way delay with which a PING to Redis through a relay takes roundTrip. The relay's own sockets
// and wake-ups take a part of that time.
func (r *rig) delayFor(roundTrip time.Duration, redis string) (time.Duration, error) {
	delay := roundTrip / 2
	for range 4 {
		addr, err := r.fixedRelay(redis, delay)
		if err != nil {
			return 0, err
		}
		pings, err := r.pinger(addr)
		if err != nil {
			return 0, err
		}
		s, err := pings.turn(100 * time.Millisecond)
		if err != nil {
			return 0, err
		}
		delay = max(roundTrip/10, delay+(roundTrip-quantile(s.latencies, 50))/2)
	}
	return delay, nil
}

const roundTripName = "the round trip alone"

// pinger measures the round trip to Redis.
func (r *rig) pinger(addr string) (contender, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return contender{}, err
	}
	r.onExit(func() { _ = c.Close() })
	return contender{roundTripName, closedLoop(1, func(int) error { return ping(c) })}, nil
}

package main

import (
	"context"
	"net"
)

// fault is what becomes of the connections of a link that is cut.
type fault string

const (
	refused fault = "refused" // they are closed, and no new one is accepted
	silent  fault = "silent"  // they stay open and deliver nothing, as through a proxy that hangs
)

var faults = []fault{refused, silent}

// link relays connections, and is cut when its context ends.
type link struct {
	connected context.Context
	fault     fault
}

// to returns an address on loopback that leads to a server.
func (l link) to(r *rig, server string) (addr string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	r.onExit(func() { _ = listener.Close() })
	l.closeIfRefused(listener.Close)

	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go l.pass(near, server)
		}
	}()
	return listener.Addr().String(), nil
}

// pass serves a connection until its client closes it. A silent link does not even tell that the server has.
func (l link) pass(near net.Conn, server string) {
	defer near.Close()
	far, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer far.Close()

	l.closeIfRefused(near.Close)
	go l.forward(near, far)
	l.forward(far, near)
}

func (l link) forward(dst, src net.Conn) {
	for b := make([]byte, 64<<10); ; {
		n, err := src.Read(b)
		if err != nil {
			return
		}
		if l.connected.Err() == nil {
			_, _ = dst.Write(b[:n]) // the other direction notices a broken connection
		}
	}
}

func (l link) closeIfRefused(end func() error) {
	if l.fault == refused {
		context.AfterFunc(l.connected, func() { _ = end() })
	}
}

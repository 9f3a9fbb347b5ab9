package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// wiring proxies the streams and the gossip between the nodes, so that the suite can partition one node from the
// others. The library still reaches each node directly.
type wiring struct {
	mu        sync.Mutex // guards wires, alone and alonePid
	listeners []io.Closer
	wires     map[net.Conn]*node // accepted connections, and the node that each leads to
	alone     *node              // the partitioned node, or nil
	alonePid  int                // its process id; the partition may outlast the process
}

// listen starts a proxy for a node. It returns the address for the node to advertise, and a function to call with the
// node's real address.
func (w *wiring) listen(n *node) (address string, started func(api string), err error) {
	listener, err := net.Listen("tcp", n.host+":0") // the certificate of the node has that host
	if err != nil {
		return "", nil, err
	}
	w.listeners = append(w.listeners, listener)

	var api atomic.Pointer[string]
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go w.carry(conn, n, api.Load())
		}
	}()
	return listener.Addr().String(), func(address string) { api.Store(&address) }, nil
}

// listenGossip chooses a node's gossip port, because the node reports only the advertised one, and starts its proxy.
func (w *wiring) listenGossip(n *node) error {
	free, err := agentproc.FreeAddr()
	if err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(free)
	to, err := net.ResolveUDPAddr("udp", net.JoinHostPort(n.host, port))
	if err != nil {
		return err
	}

	// Gossip uses TCP and UDP on the same port.
	address, started, err := w.listen(n)
	if err != nil {
		return err
	}
	n.gossip, n.gossipProxy = to.String(), address
	started(n.gossip)

	// Forward datagrams, except those to and from the partitioned node.
	packets, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	w.listeners = append(w.listeners, packets)
	go func() {
		for b := make([]byte, 1<<16); ; {
			size, from, err := packets.ReadFrom(b)
			if err != nil {
				return
			}
			w.mu.Lock()
			if w.alone == nil || w.alone != n && w.alone.gossip != from.String() {
				_, _ = packets.WriteTo(b[:size], to) // gossip may be lost
			}
			w.mu.Unlock()
		}
	}()
	return nil
}

// carry relays a connection to the node at the address api, which is nil until the node has started. It drops a
// connection that crosses the partition.
func (w *wiring) carry(from net.Conn, to *node, api *string) {
	defer from.Close()
	w.mu.Lock()
	partitioned := w.alone != nil && (to == w.alone || dialledBy(w.alonePid)(from))
	if !partitioned {
		w.wires[from] = to
	}
	w.mu.Unlock()
	if partitioned || api == nil {
		return
	}

	conn, err := net.Dial("tcp", *api)
	if err != nil {
		return
	}
	go func() {
		defer conn.Close()
		_, _ = io.Copy(conn, from) // the nodes handle a broken connection
	}()
	_, _ = io.Copy(from, conn)
}

// isolate partitions a node from the others. A nil node heals the partition.
func (w *wiring) isolate(n *node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.alone = n
	if n == nil {
		return
	}

	w.alonePid = n.process.Pid()
	dialled := dialledBy(w.alonePid)
	for from, to := range w.wires {
		if to == n || dialled(from) {
			_ = from.Close() // it may be closed already
			delete(w.wires, from)
		}
	}
}

func (w *wiring) close() {
	for _, listener := range w.listeners {
		_ = listener.Close() // open connections close when the nodes exit
	}
}

// dialledBy returns a function that reports whether a process owns the other end of a connection. All nodes dial from
// 127.0.0.1 and TLS hides their names, so it looks the sockets up in /proc.
func dialledBy(pid int) func(net.Conn) bool {
	owned := map[string]bool{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, file := range files {
		target, _ := os.Readlink(file) // it may have been closed since
		owned[target] = true
	}

	ports := map[string]bool{}                                    // of both ends
	table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", pid)) // without it the partition and the test fail
	for line := range strings.Lines(string(table)) {
		const local, remote, inode = 1, 2, 9
		if f := strings.Fields(line); len(f) > inode && owned["socket:["+f[inode]+"]"] {
			_, from, _ := strings.Cut(f[local], ":")
			_, to, _ := strings.Cut(f[remote], ":")
			ports[from+to] = true
		}
	}
	return func(conn net.Conn) bool {
		from, to := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
		return ports[fmt.Sprintf("%04X%04X", from.Port, to.Port)]
	}
}

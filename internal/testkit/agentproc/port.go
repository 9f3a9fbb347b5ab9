package agentproc

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"sync/atomic"
	"syscall"
)

// These ports lie below the ephemeral range. The kernel could give a port of that range to any other socket before the
// program has bound it.
const firstPort, numPorts = 12_000, 20_000

var (
	portOffset = rand.Uint32N(numPorts) // keeps test processes apart
	portsTried atomic.Uint32
)

// FreeAddr returns an unused loopback address for a program that cannot listen on port 0.
func FreeAddr() (addr string, err error) {
	// A process that is forked meanwhile would inherit the listener, and keep the port until its exec. On other systems
	// net.Listen may take this lock itself, which could deadlock.
	if runtime.GOOS == "linux" {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
	}

	for range 100 {
		addr = fmt.Sprint("127.0.0.1:", firstPort+(portOffset+portsTried.Add(1))%numPorts)
		var ln net.Listener
		ln, err = net.Listen("tcp", addr)
		if err == nil {
			return addr, ln.Close()
		}
	}
	return "", err
}

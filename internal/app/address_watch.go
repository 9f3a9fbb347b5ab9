package app

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	addressEvery = 5 * time.Second
	addressLost  = "this machine no longer has the node's gossip address, so gossip cannot reach it: " +
		"restart the node with its new address, or restore the old one"
)

// addressWatch notices when the machine loses the address that gossip advertises, as a container may when it is
// reconnected to its network. Streams can follow a host name, but memberlist keeps its address until a restart.
type addressWatch struct {
	lost atomic.Pointer[netip.Addr] // nil unless the address is missing
}

// run compares the advertised address with those of the machine until ctx ends.
func (w *addressWatch) run(ctx context.Context, log hclog.Logger, advertised netip.Addr, own func() []netip.Addr) {
	if !slices.Contains(own(), advertised) {
		return // behind NAT the machine never has the address, so its interfaces tell nothing
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(addressEvery):
		}
		ips := own()
		switch has, had := slices.Contains(ips, advertised), w.lost.Load() == nil; {
		case len(ips) == 0: // the system does not tell
		case had && !has:
			log.Warn(addressLost, "address", advertised.String())
			w.lost.Store(&advertised)
		case has && !had:
			log.Info("this machine has the node's gossip address again", "address", advertised.String())
			w.lost.Store(nil)
		}
	}
}

// notes adds the warning about a lost address to the status.
func (w *addressWatch) notes(add func(kind, format string, args ...any)) {
	if ip := w.lost.Load(); ip != nil {
		add("gossip_address", "%s (%s)", addressLost, ip)
	}
}

// watchAddress runs the agent's addressWatch once gossip has chosen its address.
func (a *agent) watchAddress(ctx context.Context) {
	g := a.node.Gossip()
	if g == nil {
		return
	}
	select {
	case <-ctx.Done():
	case <-g.Started():
		a.address.run(ctx, a.cfg.Logger, g.Local().Addr.Addr(), interfaceAddrs)
	}
}

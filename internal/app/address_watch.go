package app

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/health"
)

const addressPollInterval = 5 * time.Second

// addressWatch notices when the machine loses the IP address that gossip advertises, as a container may when it is
// reconnected to its network. The operator must be warned, because gossip keeps advertising the old address until the
// node is restarted.
type addressWatch struct {
	// lostAddr is nil while an interface has the advertised address. Otherwise it points to that address.
	lostAddr atomic.Pointer[netip.Addr]
}

// run compares the advertised address with those of the machine until ctx ends.
func (w *addressWatch) run(ctx context.Context, advertised netip.Addr, own func() []netip.Addr) {
	if !slices.Contains(own(), advertised) {
		return // the machine is behind NAT, so the address is never on one of its interfaces
	}

	for sleep(ctx, addressPollInterval) {
		switch ips := own(); {
		case len(ips) == 0: // the interfaces could not be listed; keep the last result
		case slices.Contains(ips, advertised):
			w.lostAddr.Store(nil)
		default:
			w.lostAddr.Store(&advertised)
		}
	}
}

func (w *addressWatch) conditions(l *health.List) {
	if ip := w.lostAddr.Load(); ip != nil {
		l.Add(health.AddressLost.New().About("", "%s (%s)", health.AddressLost.Message, ip))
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
		a.addressWatch.run(ctx, g.Local().Addr.Addr(), interfaceAddrs)
	}
}

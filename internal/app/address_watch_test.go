package app

import (
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/testkit/logtest"
)

// While the machine has lost its advertised address the status has a note, and the log gets one warning.
func TestLostAdvertisedAddressCausesWarning(t *testing.T) {
	advertised := netip.MustParseAddr("192.0.2.1")
	other := netip.MustParseAddr("192.0.2.2")
	for _, tt := range []struct {
		name            string
		own             [][]netip.Addr // the machine's addresses, minute by minute
		notes, warnings int
	}{
		{name: "changed", own: [][]netip.Addr{{advertised}, {other}}, notes: 1, warnings: 1},
		{name: "restored", own: [][]netip.Addr{{advertised}, {other}, {advertised}}, notes: 0, warnings: 1},
		{name: "added", own: [][]netip.Addr{{advertised}, {other, advertised}}, notes: 0, warnings: 0},
		{name: "behind NAT", own: [][]netip.Addr{{other}, {other.Next()}}, notes: 0, warnings: 0},
		{name: "unreadable", own: [][]netip.Addr{{advertised}, nil}, notes: 0, warnings: 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var (
					w      addressWatch
					logged logtest.Buffer
					minute atomic.Int32
				)
				log := hclog.New(&hclog.LoggerOptions{Output: &logged})
				tracker := &health.Tracker{Log: log}
				tracker.Watch(w.conditions)
				go tracker.Run(t.Context())
				go w.run(t.Context(), advertised, func() []netip.Addr { return tt.own[minute.Load()] })

				for i := range tt.own {
					minute.Store(int32(i))
					time.Sleep(time.Minute) // virtual time
				}

				notes := strings.Count(notesOf(w.conditions), "gossip_address: ")
				warnings := strings.Count(logged.String(), health.AddressLost.Message)
				if notes != tt.notes || warnings != tt.warnings {
					t.Errorf("the status has %d notes and the log %d warnings, want %d and %d",
						notes, warnings, tt.notes, tt.warnings)
				}
			})
		})
	}
}

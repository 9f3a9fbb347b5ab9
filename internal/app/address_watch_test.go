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
func TestAddressWatch(t *testing.T) {
	advertised := netip.MustParseAddr("192.0.2.1")
	other := netip.MustParseAddr("192.0.2.2")
	for _, tt := range []struct {
		name            string
		own             [][]netip.Addr // the machine's addresses, minute by minute
		notes, warnings int
	}{
		{"changed", [][]netip.Addr{{advertised}, {other}}, 1, 1},
		{"restored", [][]netip.Addr{{advertised}, {other}, {advertised}}, 0, 1},
		{"added", [][]netip.Addr{{advertised}, {other, advertised}}, 0, 0},
		{"behind NAT", [][]netip.Addr{{other}, {other.Next()}}, 0, 0},
		{"unreadable", [][]netip.Addr{{advertised}, nil}, 0, 0},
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

package cluster

import (
	"net"
	"testing"
)

// A join times out in a partition or while the peer is paused. The HTTP probe that follows may then reach the peer.
func TestHTTPProbeIsNotCountedAsRefusedGossip(t *testing.T) {
	t.Parallel()
	keys := [][]byte{newKey(t)}
	for name, with := range map[string]func(*Config){
		"no key":        func(*Config) {},
		"key":           func(c *Config) { c.Keys = keys },
		"key and label": func(c *Config) { c.Keys, c.Label = keys, "one" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := run(t, "a", nil, with), run(t, "b", nil, with)
			if b.speaksHTTP(a.Local().Addr) {
				t.Error("a gossip address is taken for an API address")
			}
			if st := a.Stats(); st.RefusedKey != 0 || st.RefusedKind != 0 {
				t.Errorf("refused for the key: %d, for the kind: %d; want none", st.RefusedKey, st.RefusedKind)
			}
		})
	}
}

func TestPausedPeerIsNotReportedAsWrongKey(t *testing.T) {
	t.Parallel()
	paused, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, and nobody reads them
	if err != nil {
		t.Fatal(err)
	}
	defer paused.Close()
	at := paused.Addr().String()
	m := run(t, "a", []string{at}, func(c *Config) { c.Keys = [][]byte{newKey(t)} })
	eventually(t, "the join has failed", func() bool { return len(m.Trouble()) > 0 })
	if got, want := m.Trouble()[0], at+" does not answer"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

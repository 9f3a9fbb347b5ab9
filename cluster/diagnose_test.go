package cluster

import "testing"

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

package cluster

import (
	"io"
	"log"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
)

// After a join has timed out, a node probes the address with an HTTP request. A peer that receives this probe on its
// gossip port does not count it as a refusal, which would suggest a wrong key.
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
			a, b := startNode(t, "a", nil, with), startNode(t, "b", nil, with)
			if b.speaksHTTP(a.Local().Addr) {
				t.Error("speaksHTTP(a gossip address) = true, want false")
			}
			if st := a.Stats(); st.RefusedKey != 0 || st.RefusedKind != 0 {
				t.Errorf("RefusedKey = %d, RefusedKind = %d; want 0, 0", st.RefusedKey, st.RefusedKind)
			}
		})
	}
}

// A seed that accepts connections but never replies is reported as not answering, and not as having another key.
func TestSilentSeedIsNotReportedAsWrongKey(t *testing.T) {
	t.Parallel()
	paused, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, and nobody reads them
	if err != nil {
		t.Fatal(err)
	}
	defer paused.Close()

	at := paused.Addr().String()
	m := startNode(t, "a", []string{at}, func(c *Config) { c.Keys = [][]byte{newKey(t)} })
	eventually(t, "the join has failed", func() error {
		return errorUnless(len(m.Conditions()) > 0, "Conditions() is empty, want a reason")
	})
	if got, want := m.Conditions().Lines()[0], at+" does not answer"; got != want {
		t.Errorf("Conditions()[0] = %q, want %q", got, want)
	}
}

// A seed that hangs up on gossip is reported as an API address if it speaks TLS, and otherwise as having another key.
func TestSeedThatHangsUpIsExplained(t *testing.T) {
	t.Parallel()
	ownKey := func(c *Config) { c.Keys = [][]byte{newKey(t)} }
	api := httptest.NewUnstartedServer(nil)
	api.Config.ErrorLog = log.New(io.Discard, "", 0)
	api.StartTLS()
	defer api.Close()

	for at, want := range map[string]string{
		api.Listener.Addr().String():                         "is an API address",
		startNode(t, "b", nil, ownKey).Local().Addr.String(): "does not accept the gossip key",
	} {
		m := startNode(t, "a", []string{at}, ownKey)
		eventually(t, "the join has failed", func() error {
			return errorUnless(len(m.Conditions()) > 0, "Conditions() is empty, want a reason")
		})
		if got := m.Conditions().Lines()[0]; !strings.Contains(got, want) {
			t.Errorf("Conditions()[0] = %q, want %q in it", got, want)
		}
	}
}

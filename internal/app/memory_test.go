package app

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// A node raises a ticket from its start if --max-memory does not fit its container, because it may be killed before
// any alert about its records fires. It stays ready.
func TestMaxMemoryThatDoesNotFitRaisesTicket(t *testing.T) {
	t.Parallel()
	for _, fits := range []bool{true, false} {
		r := startAgent(t, AgentConfig{
			Dev: true, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
			FitMemory: func(maxBytes int64, _ hclog.Logger) (int64, bool) { return maxBytes, fits },
		})
		var page []byte
		eventually(t, "the node is ready", func() bool {
			res, err := http.Get(r.url + "/readyz")
			if err != nil {
				return false
			}
			defer res.Body.Close()
			page, err = io.ReadAll(res.Body)
			return err == nil && res.StatusCode == http.StatusOK
		})

		if got := strings.Contains(string(page), `{"kind":"memory_limit","severity":"ticket"}`); got == fits {
			t.Errorf("/readyz = %s, want the ticket memory_limit: %t", page, !fits)
		}
	}
}

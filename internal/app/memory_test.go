package app

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// If --max-memory does not fit its container, a node may be killed before any alert about its records fires. That is a
// note while the records are small, and a ticket once they take half of the container's limit. The node stays ready.
func TestMaxMemoryThatDoesNotFitRaisesTicketNearTheLimit(t *testing.T) {
	t.Parallel()
	const note, ticket = `{"kind":"max_memory","severity":"info"}`, `{"kind":"memory_limit","severity":"ticket"}`
	for tightLimit, want := range map[int64]string{0: "", 1 << 30: note, 2: ticket} {
		r := startAgent(t, AgentConfig{
			Dev: true, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
			FitMemory: func(maxBytes int64, _ hclog.Logger) (int64, int64) { return maxBytes, tightLimit },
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

		for _, condition := range []string{note, ticket} {
			if got := strings.Contains(string(page), condition); got != (condition == want) {
				t.Errorf("with the limit %d, /readyz = %s, want only %q of the two", tightLimit, page, want)
			}
		}
	}
}

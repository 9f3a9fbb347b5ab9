package nodepool

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/transport"
)

// Only a write gets a deadline, without which a delayed logout could revoke the user's next login, and BeforeWrite.
func TestOnlyWritesGetADeadline(t *testing.T) {
	t.Parallel()
	for kind, want := range map[Retries]bool{Read: false, Write: true} {
		var hasDeadline, prepared atomic.Bool
		node := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			hasDeadline.Store(r.Header[transport.HeaderDeadline] != nil)
		}))
		node.Config.Protocols = new(http.Protocols)
		node.Config.Protocols.SetHTTP1(true)
		node.Config.Protocols.SetUnencryptedHTTP2(true)
		node.Start()
		t.Cleanup(node.Close)

		p := inOrder(t, node.Listener.Addr().String())
		p.owner.BeforeWrite = func(context.Context, Node) { prepared.Store(true) }
		kind.HedgeDelay = time.Hour
		o := Call(t.Context(), p, kind, func(ctx context.Context, n Node, _ func()) (int, error) {
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.URL, strings.NewReader("call"))
			if err != nil {
				return 0, err
			}
			res, err := n.HTTP.Do(req)
			if err != nil {
				return 0, err
			}
			return res.StatusCode, res.Body.Close()
		})
		if o.Err != nil || hasDeadline.Load() != want || prepared.Load() != want {
			t.Errorf("%+v: Call = %v, with a deadline: %v, after BeforeWrite: %v; want success, and %v for both",
				kind, o.Err, hasDeadline.Load(), prepared.Load(), want)
		}
	}
}

// A pool knows each configured address once, and calls it with TLS if it has a configuration for that.
func TestConfiguredNodes(t *testing.T) {
	t.Parallel()
	p := newPool(t, "b:1", "a:1", "b:1")
	if got, want := p.Known(), []string{"a:1", "b:1"}; !slices.Equal(got, want) {
		t.Errorf("Known() = %q, want %q", got, want)
	}
	for config, want := range map[*tls.Config]string{nil: "http://a:1", {}: "https://a:1"} {
		p.cfg.TLS = config
		if got := p.Node("a:1").URL; got != want {
			t.Errorf("Node().URL = %q, want %q", got, want)
		}
	}
}

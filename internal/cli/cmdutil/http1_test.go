package cmdutil

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// If an HTTP/1.1 server answers before the request has begun, net/http reports only a closed connection, as it does for
// a server that wants TLS. The advice follows from what the server has sent, whichever error the call has returned.
func TestOnlySilentCloseHintsAtTLS(t *testing.T) {
	for want, start := range map[string]func(*httptest.Server){
		"does not speak HTTP/2": (*httptest.Server).Start,
		"does it want TLS?":     (*httptest.Server).StartTLS,
	} {
		s := httptest.NewUnstartedServer(http.NotFoundHandler())
		s.Config.ErrorLog = log.New(io.Discard, "", 0)
		start(s)
		t.Cleanup(s.Close)

		c := &Env{Addr: s.Listener.Addr().String()}
		client, base, err := c.HTTPClient()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := client.Get(base); err == nil {
			t.Fatalf("Get in HTTP/2 without TLS from %s = nil, want an error", s.URL)
		}

		if got := c.ExplainFailure(io.ErrUnexpectedEOF); !strings.Contains(got.Error(), want) {
			t.Errorf("ExplainFailure for %s = %q, want %q", s.URL, got, want)
		}
	}
}

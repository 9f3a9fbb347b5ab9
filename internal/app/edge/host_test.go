package edge_test

import (
	"net/http"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// HAProxy's "option httpchk GET /readyz" sends HTTP/1.0 without Host, which no browser does.
func TestHealthCheckWithoutHost(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for host, want := range map[string]int{"": http.StatusOK, "rebound.example": http.StatusForbidden} {
		if w := f.ServeFrom(http.MethodGet, apitest.LocalAddr, host, "/readyz", ""); w.Code != want {
			t.Errorf("Host %q: %d, want %d", host, w.Code, want)
		}
	}
}

package edge_test

import (
	"net/http"
	"testing"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A request without Host passes the check against DNS rebinding. HAProxy's health check sends none, but browsers always
// do.
func TestHealthCheckNeedsNoHostHeader(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	for host, want := range map[string]int{"": http.StatusOK, "rebound.example": http.StatusForbidden} {
		if w := f.ServeFrom(http.MethodGet, apitest.LocalAddr, host, "/readyz", ""); w.Code != want {
			t.Errorf("GET /readyz with Host %q = %d, want %d", host, w.Code, want)
		}
	}
}

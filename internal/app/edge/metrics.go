package edge

import (
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
)

// Limits of a [NewMetricsServer], which asks for no credential.
const (
	maxScrapers         = 100         // open connections
	metricsDrainTimeout = time.Second // short, because the API drains first and Docker allows only 10 s for both
)

// NewMetricsServer returns a server that shows the /metrics of a sidecar's or gateway's API to anybody. It has no
// protocol, so its callers can neither check nor write. It starts no goroutine.
func NewMetricsServer(api *server.Server) (*server.Server, error) {
	s, err := server.New(server.Config{
		Guard: access.NewGuard(access.Config{Now: time.Now}), Health: api.Health, Hosts: []string{"*"},
		Limits: server.Limits{Connections: maxScrapers}, Drain: metricsDrainTimeout, Logger: api.Logger,
	})
	if err != nil {
		return nil, err
	}

	return s, s.Add(slices.DeleteFunc(api.Routes(), func(r server.Route) bool { return r.Path != "/metrics" })...)
}

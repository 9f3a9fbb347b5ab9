package edge

import (
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
)

// Limits of a [NewMetricsServer], which asks for no credential.
const (
	maxMetricsConns = 100 // open connections
	// metricsDrainTimeout is how long running scrapes may continue at shutdown. It is short because this server stops
	// after the API server, and Docker kills a process that takes more than 10 s to stop.
	metricsDrainTimeout = time.Second
)

// NewMetricsServer returns a server that exposes the /metrics route of api, the server of a sidecar or gateway, on a
// separate port without authentication. It has no routes for checking or revoking tokens. It starts no goroutine.
func NewMetricsServer(api *server.Server) (*server.Server, error) {
	s, err := server.New(server.Config{
		Guard: access.NewGuard(access.Config{Now: time.Now}), Health: api.Health, Hosts: []string{"*"},
		Limits: server.Limits{Connections: maxMetricsConns}, Drain: metricsDrainTimeout, Logger: api.Logger,
	})
	if err != nil {
		return nil, err
	}

	return s, s.Add(slices.DeleteFunc(api.Routes(), func(r server.Route) bool { return r.Path != "/metrics" })...)
}

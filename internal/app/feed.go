package app

import (
	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/service"
)

// Feed implements [service.Feeder].
func (r sidecarReplica) Feed() service.Feed {
	if replica := r.replica.Load(); replica != nil {
		return client.InsideFeed(replica)
	}
	return nil
}

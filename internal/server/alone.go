package server

import (
	"fmt"
	"net/http"

	"github.com/revokd/revokd/internal/shared/transport"
)

// refuseIfClusterExpected answers 421 if the caller expects a cluster and this node belongs to none. It reports whether
// it has answered. [transport.Members] is the client side of this check.
func (s *Server) refuseIfClusterExpected(w http.ResponseWriter, r *http.Request) bool {
	if r.Header[transport.HeaderCluster] == nil || s.Alone == nil || !s.Alone() {
		return false
	}
	w.Header().Set(transport.HeaderAlone, s.runID)
	text := fmt.Sprintf("this node is alone, and not of the cluster at the caller's other addresses: "+
		"restart it with --join, or give the caller only its address (run %s)", s.runID)
	http.Error(w, text, http.StatusMisdirectedRequest)
	return true
}

package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/platform"
)

const (
	// HeaderCluster tells a node that the caller is configured with several addresses, and so expects a cluster.
	HeaderCluster = "Revokd-Cluster"
	// HeaderAlone is in the response with which a node that is in no cluster refuses a request with HeaderCluster. Its
	// value identifies the node's process.
	HeaderAlone = "Revokd-Alone"
	// AloneFor is how long [Members] uses a node that is in no cluster before it probes the other addresses again.
	AloneFor = 5 * time.Second
)

// ErrAlone means that an address leads to a single node, and the caller's other addresses may lead to a cluster.
var ErrAlone = errors.New("stray node")

// Members is a transport that keeps a caller with several addresses away from a node that was started without --join.
// Such a node is ready and empty: it would accept revoked tokens, and confirm writes that reach no other node. A
// request for it fails with [ErrAlone], and has not been carried out.
//
// A single node is used only if no address has ever led to a cluster, and nothing else runs at the other addresses, as
// when a URL lists the future nodes too.
type Members struct {
	Base http.RoundTripper
	// Addrs returns the addresses of the caller's nodes, as host:port.
	Addrs func() []string
	Mono  func() time.Duration

	sawCluster   atomic.Bool                // some address has led to a cluster; never reset
	acceptedNode atomic.Pointer[singleNode] // the single node that was accepted last; nil if there has been none
}

// singleNode is a node without a cluster that may be used for a limited time.
type singleNode struct {
	addrs []string      // the addresses that lead to the node
	until time.Duration // when the other addresses must be probed again, on the clock Members.Mono
}

// RoundTrip implements [http.RoundTripper].
func (m *Members) RoundTrip(r *http.Request) (*http.Response, error) {
	addrs := m.Addrs()
	if len(addrs) < 2 || !m.sawCluster.Load() && m.acceptsSingleNode(r, addrs) {
		return m.Base.RoundTrip(r)
	}

	res, err := m.sendExpectingCluster(r.Clone(r.Context()))
	if err != nil || res.Header[HeaderAlone] == nil {
		return res, err
	}
	defer res.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(res.Body, 512)) // only for the message
	return nil, fmt.Errorf("%w: %s", ErrAlone, strings.TrimSpace(string(text)))
}

// UsesAlone reports whether requests have gone to a single node, and no cluster has been seen yet.
func (m *Members) UsesAlone() bool { return m.acceptedNode.Load() != nil && !m.sawCluster.Load() }

// sendExpectingCluster adds [HeaderCluster] to r, so that a single node refuses it, and sends it.
func (m *Members) sendExpectingCluster(r *http.Request) (*http.Response, error) {
	r.Header.Set(HeaderCluster, "1")
	res, err := m.Base.RoundTrip(r)
	if err == nil && res.StatusCode == http.StatusOK {
		m.sawCluster.Store(true)
	}
	return res, err
}

// acceptsSingleNode reports whether r is addressed to a node that is in no cluster, and that node is safe to use. It is
// safe if each other address leads to the same process or certainly has no server. A timeout is not certain enough,
// because a cluster may be there behind a partition.
func (m *Members) acceptsSingleNode(r *http.Request, addrs []string) bool {
	if n := m.acceptedNode.Load(); n != nil && m.Mono() < n.until {
		return slices.Contains(n.addrs, r.URL.Host)
	}

	own, _ := m.probeSingleNode(r, r.URL.Host) // ignore the error: sending r will run into it again
	if own == "" {
		return false
	}

	n := &singleNode{addrs: []string{r.URL.Host}}
	for _, addr := range addrs {
		switch run, err := m.probeSingleNode(r, addr); {
		case run == own:
			n.addrs = append(n.addrs, addr)
		case !provesNoServer(err):
			return false
		}
	}
	n.until = m.Mono() + AloneFor
	m.acceptedNode.Store(n)
	return true
}

// probeSingleNode asks the server at addr whether it is a node without a cluster. If so, it returns the id of that
// node's process, and otherwise "". It takes the URL scheme and the context from r.
func (m *Members) probeSingleNode(r *http.Request, addr string) (run string, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), dialTimeout)
	defer cancel()
	probe, err := http.NewRequestWithContext(ctx, http.MethodGet, r.URL.Scheme+"://"+addr+"/healthz", nil)
	if err != nil {
		return "", err
	}
	res, err := m.sendExpectingCluster(probe)
	if err != nil {
		return "", err
	}
	_ = res.Body.Close() // only the header matters
	return res.Header.Get(HeaderAlone), nil
}

// provesNoServer reports whether a failed request proves that nothing listens at its address.
func provesNoServer(err error) bool {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return dns.IsNotFound
	}
	return errors.Is(err, platform.ErrConnRefused)
}

// CloseIdleConnections forwards [http.Client.CloseIdleConnections] to the base transport.
func (m *Members) CloseIdleConnections() { (&http.Client{Transport: m.Base}).CloseIdleConnections() }

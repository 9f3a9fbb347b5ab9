package main

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/pki"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// nodes has the nodes that a command may ask, and the way to them. The command stays with one of them, because a node
// knows only its own idempotency keys and streams.
type nodes struct {
	urls  []*url.URL
	tls   pki.Config // for https
	token string     // from REVOKD_URL

	mu    sync.Mutex
	inUse int
	probe http.RoundTripper // it sends no token
}

// findNodes reads the settings once. --addr or REVOKD_ADDR names one node. Otherwise the nodes are those of REVOKD_URL,
// or else those of REVOKD_CONFIG.
func (c *cli) findNodes() (*nodes, error) {
	if c.nodes != nil {
		return c.nodes, nil
	}
	u, err := nodeurl.FromEnv(c.getenv)
	if err != nil {
		return nil, &usageError{err}
	}
	n := &nodes{tls: c.tlsConfig(u)}
	addrs, source, scheme := []string{c.addr}, "--addr", "http"
	if u != nil {
		scheme = u.Scheme()
	} else if n.tls.CA != "" {
		scheme = "https"
	}
	switch {
	case c.addr != "":
	case c.getenv("REVOKD_ADDR") != "":
		addrs[0], source = c.getenv("REVOKD_ADDR"), "REVOKD_ADDR"
	case u != nil:
		addrs, source = u.Addrs, nodeurl.Variable
	default:
		addrs, source = append([]string{c.addrHere()}, c.otherNodes...), "REVOKD_CONFIG"
	}
	for _, addr := range addrs {
		base, err := c.parseAddr(addr, scheme, source, n.tls.CA != "")
		if err != nil {
			return nil, err
		}
		n.urls = append(n.urls, base)
	}
	if first := n.urls[0]; u != nil {
		// A variable that is left over would send a revocation to another cluster, and nobody would notice.
		if source == "REVOKD_ADDR" && (first.Scheme != scheme || !slices.Contains(u.Addrs, first.Host)) {
			return nil, usagef("REVOKD_ADDR: conflict: it names no node of %s: set only one of them", nodeurl.Variable)
		}
		if first.Scheme == scheme && c.tls.cert == "" { // a node would ignore the certificate beside a token
			n.token = u.Token
		}
	}
	c.nodes = n
	return n, nil
}

// parseAddr returns the URL of a node. scheme is for an address without one.
func (c *cli) parseAddr(addr, scheme, source string, hasAuthority bool) (*url.URL, error) {
	addr = strings.Trim(addr, ` "'`)
	if _, err := strconv.ParseUint(addr, 10, 16); err == nil {
		addr = "127.0.0.1:" + addr
	}
	if !strings.Contains(addr, "://") {
		addr = scheme + "://" + addr
	}
	u, err := url.Parse(addr)
	switch {
	case strings.Contains(addr, "@"):
		return nil, usagef("%s: malformed: want a URL such as %s, or host:port. A URL with a token belongs in %s",
			source, defaultAddr, nodeurl.Variable)
	case err != nil || u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "" ||
		strings.ContainsAny(u.Host, ",; ") || strings.HasPrefix(u.Path, "//"):
		return nil, usagef("%s: malformed: want a URL such as %s, or host:port", source, defaultAddr)
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, usagef("%s: malformed: scheme %q: want http or https", source, u.Scheme)
	case u.Scheme == "https" && !hasAuthority:
		return nil, usagef("--tls-ca: missing: https needs the file with the authority of the cluster (or REVOKD_TLS_CA)")
	case u.Scheme == "http" && c.tls != tlsFiles{}:
		return nil, usagef("%s: conflict: http has no TLS; use https, or only host:port", source)
	case u.Port() == "":
		u.Host = net.JoinHostPort(u.Hostname(), "7950")
	}
	return u, nil
}

// addrHere returns the address of the agent in the same environment.
func (c *cli) addrHere() string {
	host, port, err := net.SplitHostPort(c.agentHere().APIAddr)
	if err != nil || port == "0" {
		return defaultAddr
	}
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// tlsFiles are the flags for TLS.
type tlsFiles struct{ ca, cert, key string }

// tlsConfig returns the settings for TLS. Each flag wins over its variable, and the variable over the authority in the
// URL, which may be nil. Without such an authority the file of REVOKD_CONFIG counts.
func (c *cli) tlsConfig(u *nodeurl.URL) pki.Config {
	cfg := pki.Config{
		CA:    cmp.Or(c.tls.ca, c.getenv("REVOKD_TLS_CA")),
		Cert:  cmp.Or(c.tls.cert, c.getenv("REVOKD_TLS_CERT")),
		Key:   cmp.Or(c.tls.key, c.getenv("REVOKD_TLS_KEY")),
		Clock: clock.System(),
	}
	if u == nil || u.Authorities == nil {
		here := c.agentHere().TLS
		cfg.CA, cfg.Cert, cfg.Key = cmp.Or(cfg.CA, here.CA), cmp.Or(cfg.Cert, here.Cert), cmp.Or(cfg.Key, here.Key)
	} else if cfg.CA == "" {
		cfg.CA, cfg.CAText = nodeurl.Variable, u.Authorities
	}
	return cfg
}

// baseURL returns the URL of the node in use.
func (c *cli) baseURL() (string, error) {
	n, err := c.findNodes()
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(n.current().String(), "/"), nil
}

func (n *nodes) current() *url.URL {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.urls[n.inUse]
}

// several reports whether there is a choice. n may be nil.
func (n *nodes) several() bool { return n != nil && len(n.urls) > 1 }

// The search for a node takes longestSearch at most. A node has headStart before the next one is asked too.
const (
	longestSearch = 3 * time.Second
	headStart     = 200 * time.Millisecond
)

// begin chooses a node, unless one was chosen before.
func (n *nodes) begin(probe http.RoundTripper, timeout time.Duration) {
	if n.several() && n.probe == nil {
		n.probe = probe
		n.choose(context.Background(), 0, timeout)
	}
}

// moveOn chooses again. The node in use is asked last.
func (n *nodes) moveOn(ctx context.Context, timeout time.Duration) {
	n.choose(ctx, slices.Index(n.urls, n.current())+1, timeout)
}

// choose asks the nodes in turn from an index on, and takes the first that is ready. If none is, it takes one that has
// answered, because that node can say what is wrong. It leaves half of the timeout to the command.
func (n *nodes) choose(ctx context.Context, from int, timeout time.Duration) {
	limit := min(longestSearch, timeout/2)
	ctx, cancel := context.WithTimeout(ctx, limit)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	type answer struct{ node, status int }
	answers := make(chan answer, len(n.urls))
	for asked, answered := 0, 0; answered < len(n.urls); {
		var next <-chan time.Time
		if asked < len(n.urls) {
			i := (from + asked) % len(n.urls)
			asking.Go(func() { answers <- answer{i, n.readyStatus(ctx, n.urls[i])} })
			asked, next = asked+1, time.After(min(headStart, limit/time.Duration(2*len(n.urls))))
		}
		select {
		case a := <-answers:
			if answered++; a.status == http.StatusOK || a.status == http.StatusServiceUnavailable {
				n.mu.Lock()
				n.inUse = a.node
				n.mu.Unlock()
			}
			if a.status == http.StatusOK {
				return
			}
		case <-next:
		}
	}
}

// readyStatus returns the status of a node's /readyz, or 0 if the node does not answer.
func (n *nodes) readyStatus(ctx context.Context, node *url.URL) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, node.JoinPath("readyz").String(), nil)
	if err != nil {
		return 0
	}
	res, err := n.probe.RoundTrip(req)
	if err != nil {
		return 0
	}
	_ = res.Body.Close() // the status says enough
	return res.StatusCode
}

// toNodeInUse is a transport that sends each request to the node in use.
type toNodeInUse struct {
	base  http.RoundTripper
	nodes *nodes
}

func (t toNodeInUse) RoundTrip(r *http.Request) (*http.Response, error) {
	if host := t.nodes.current().Host; host != r.URL.Host {
		r = r.Clone(r.Context())
		r.URL.Host, r.Host = host, host
	}
	return t.base.RoundTrip(r)
}

// CloseIdleConnections passes the call of [http.Client] on.
func (t toNodeInUse) CloseIdleConnections() { (&http.Client{Transport: t.base}).CloseIdleConnections() }

// changesNothing reports whether a request may be repeated at any node, whatever became of it.
func changesNothing(req any) bool {
	switch req.(type) {
	case *revokdv1.CheckRequest, *revokdv1.StatusRequest, *revokdv1.RehearseRequest, *revokdv1.MembersRequest,
		*revokdv1.NodesRequest:
		return true
	}
	return false
}

// turnedAway reports whether a node has answered that it has not begun to carry out a request.
func turnedAway(err error) bool {
	detail, _ := detailOf[*revokdv1.ErrorDetail](err)
	kinds := []string{"not_ready", "clock", "keys_unavailable"}
	return connect.IsWireError(err) && slices.Contains(kinds, detail.GetKind())
}

// isForOneNode reports whether a request changes only the node that gets it.
func isForOneNode(req any) bool {
	_, leave := req.(*revokdv1.LeaveRequest)
	local, ok := req.(interface{ GetLocal() bool })
	return leave || ok && local.GetLocal()
}

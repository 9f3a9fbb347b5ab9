package cmdutil

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// nodeList is the list of nodes that a command may call, with the credentials for them. A command sticks to one node
// unless it fails, because idempotency keys and streams are local to a node.
type nodeList struct {
	urls        []*url.URL
	tls         pki.Config // the CA and client certificate to use with https URLs
	bearerToken string     // the bearer token in REVOKD_URL, if it applies to these nodes
	http1       http1Servers

	mu sync.Mutex
	// currentIndex is the index in urls of the current node. Guarded by mu.
	currentIndex   int
	probeTransport http.RoundTripper // sends the /readyz probes, without the bearer token
}

// findNodes returns the configured nodes, and caches them. The first source that is set wins: --addr or REVOKD_ADDR
// (one node), REVOKD_URL, then the settings of the local agent.
func (c *Env) findNodes() (*nodeList, error) {
	if c.nodes != nil {
		return c.nodes, nil
	}
	u, err := nodeurl.FromEnv(c.Getenv)
	if err != nil {
		return nil, &UsageError{Err: err}
	}

	n := &nodeList{tls: c.TLSConfig(u)}
	// Use the cluster secret if a flag names it. A secret from the environment or the configuration file ranks below
	// REVOKD_URL, so it applies only if that URL is unset, or is https without a CA certificate.
	if c.secretFile != "" || c.SecretFile() != "" && (u == nil || u.TLS && u.Authorities == nil) {
		if err := c.applyClusterSecret(&n.tls); err != nil {
			return nil, err
		}
	}

	// Take the addresses from the first source that has any.
	addrs := []string{c.Addr}
	source := "--addr"
	scheme := "http"
	if u != nil {
		scheme = u.Scheme()
	} else if n.hasCA() {
		scheme = "https"
	}
	switch {
	case c.Addr != "":
	case c.Getenv("REVOKD_ADDR") != "":
		addrs[0], source = c.Getenv("REVOKD_ADDR"), "REVOKD_ADDR"
	case u != nil:
		addrs, source = u.Addrs, nodeurl.Variable
	default:
		addrs = append([]string{c.localAddr()}, c.LocalAgent().OtherNodes...)
		source = "REVOKD_CONFIG"
		if n.tls.Derived != nil {
			addrs[0] = strings.TrimPrefix(addrs[0], "http://") // a node with a cluster secret always serves TLS
		}
	}
	for _, addr := range addrs {
		base, err := c.parseAddr(addr, scheme, source, n.hasCA())
		if err != nil {
			return nil, err
		}
		n.urls = append(n.urls, base)
	}

	// Decide whether the bearer token of REVOKD_URL applies.
	if first := n.urls[0]; u != nil {
		// Reject a REVOKD_ADDR that is not among the nodes of REVOKD_URL. It may be left over from earlier work, and
		// would silently send revocations to another cluster.
		if source == "REVOKD_ADDR" && (first.Scheme != scheme || !slices.Contains(u.Addrs, first.Host)) {
			return nil, Usagef("REVOKD_ADDR: conflict: it names no node of %s: set only one of them", nodeurl.Variable)
		}
		// If a flag supplies a certificate, send no token, because the node would use the token instead.
		if first.Scheme == scheme && c.TLS.Cert == "" && c.secretFile == "" {
			n.bearerToken = u.Token
		}
	}

	c.nodes = n
	return n, nil
}

// hasCA reports whether a CA is configured, as a file or by the cluster secret.
func (n *nodeList) hasCA() bool { return n.tls.CA != "" || n.tls.Derived != nil }

// parseAddr turns a URL, host:port, host or port into a node's URL. scheme is the default scheme, and source names the
// flag or variable for error messages.
func (c *Env) parseAddr(addr, scheme, source string, hasAuthority bool) (*url.URL, error) {
	addr = strings.Trim(addr, ` "'`)
	if _, err := strconv.ParseUint(addr, 10, 16); err == nil {
		addr = "127.0.0.1:" + addr
	}
	if !strings.Contains(addr, "://") {
		addr = scheme + "://" + addr
	}

	u, err := url.Parse(addr)
	switch {
	// Reject a token given as the address: looking it up as a host name would leak it to the DNS resolver. A match of
	// tokenPattern under 40 bytes is allowed, because it may be a real host name.
	case strings.Contains(addr, "@"), len(tokenPattern.FindString(addr)) >= 40:
		return nil, Usagef("%s: malformed: want a URL such as %s, or host:port. A URL with a token belongs in %s",
			source, DefaultAddr, nodeurl.Variable)
	case err != nil || u.Hostname() == "" || u.RawQuery != "" || u.Fragment != "" ||
		strings.ContainsAny(u.Host, ",; ") || strings.HasPrefix(u.Path, "//"):
		return nil, Usagef("%s: malformed: want a URL such as %s, or host:port", source, DefaultAddr)
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, Usagef("%s: malformed: scheme %q: want http or https", source, u.Scheme)
	case u.Scheme == "https" && !hasAuthority:
		return nil, Usagef("--tls-ca: missing: https needs the file with the cluster's CA certificate " +
			"(or REVOKD_TLS_CA), or --cluster-secret-file")
	case u.Scheme == "http" && (c.TLS != TLSFiles{} || c.secretFile != ""):
		return nil, Usagef("%s: conflict: http has no TLS; use https, or only host:port", source)
	case u.Port() == "":
		u.Host = net.JoinHostPort(u.Hostname(), nodeurl.DefaultPort)
	}
	return u, nil
}

// localAddr returns the API address of the local agent (see [Env.LocalAgent]), or DefaultAddr.
func (c *Env) localAddr() string {
	host, port, err := net.SplitHostPort(c.LocalAgent().APIAddr)
	if err != nil || port == "0" {
		return DefaultAddr
	}
	if ip, err := netip.ParseAddr(host); host == "" || err == nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}

// TLSFiles are the paths of a certificate, its private key and the CA certificate.
type TLSFiles struct{ Cert, Key, CA string }

// TLSConfig merges the TLS settings. A flag wins over its variable, and both win over the CA certificate in u, which
// may be nil. Only if u has no CA certificate do the local agent's files serve as defaults.
func (c *Env) TLSConfig(u *nodeurl.URL) pki.Config {
	cfg := pki.Config{
		CA:    cmp.Or(c.TLS.CA, c.Getenv("REVOKD_TLS_CA")),
		Cert:  cmp.Or(c.TLS.Cert, c.Getenv("REVOKD_TLS_CERT")),
		Key:   cmp.Or(c.TLS.Key, c.Getenv("REVOKD_TLS_KEY")),
		Clock: clock.System(),
	}
	if u == nil || u.Authorities == nil {
		here := c.LocalAgent().TLS
		cfg.CA = cmp.Or(cfg.CA, here.CA)
		cfg.Cert = cmp.Or(cfg.Cert, here.Cert)
		cfg.Key = cmp.Or(cfg.Key, here.Key)
	} else if cfg.CA == "" {
		cfg.CA, cfg.CAText = nodeurl.Variable, u.Authorities
	}
	return cfg
}

// BaseURL returns the URL of the node in use.
func (c *Env) BaseURL() (string, error) {
	n, err := c.findNodes()
	if err != nil {
		return "", err
	}
	return strings.TrimSuffix(n.current().String(), "/"), nil
}

func (n *nodeList) current() *url.URL {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.urls[n.currentIndex]
}

func (n *nodeList) addrs() (list []string) {
	for _, u := range n.urls {
		list = append(list, u.Host)
	}
	return list
}

// hasSeveral reports whether more than one node is configured. n may be nil.
func (n *nodeList) hasSeveral() bool { return n != nil && len(n.urls) > 1 }

// The search for a ready node takes at most maxProbeTime. It hedges: if a node has not answered its probe within
// hedgeDelay, the next node is probed too.
const (
	maxProbeTime = 3 * time.Second
	hedgeDelay   = 200 * time.Millisecond
)

// standaloneProbeTimeout limits the probes of [Env.Strays]. It is short because "revokd health" waits for all probes,
// even for that of an unresponsive node.
const standaloneProbeTimeout = time.Second

// pickInitialNode picks the first node to call, if there are several and none has been picked yet.
func (n *nodeList) pickInitialNode(probe http.RoundTripper, timeout time.Duration) {
	if n.hasSeveral() && n.probeTransport == nil {
		n.probeTransport = probe
		n.switchToReadyNode(context.Background(), 0, timeout)
	}
}

// FailOver switches later calls to a ready node, if several nodes are configured. It probes the current node last.
func (c *Env) FailOver(ctx context.Context) {
	if n := c.nodes; n.hasSeveral() {
		n.switchToReadyNode(ctx, slices.Index(n.urls, n.current())+1, c.Timeout)
	}
}

// EachNode iterates over the URLs of the configured nodes, beginning with the current one. During each iteration, calls
// go to that node. [Env.HTTPClient] must have been called.
func (c *Env) EachNode(yield func(base string) bool) {
	for range c.nodes.urls {
		if !yield(strings.TrimSuffix(c.nodes.current().String(), "/")) {
			return
		}
		c.nodes.mu.Lock()
		c.nodes.currentIndex = (c.nodes.currentIndex + 1) % len(c.nodes.urls)
		c.nodes.mu.Unlock()
	}
}

// switchToReadyNode probes the nodes round-robin, starting at index from, and switches to the first that is ready. If
// none is, it prefers one that responded, because that node can report what is wrong. It uses at most half of timeout.
func (n *nodeList) switchToReadyNode(ctx context.Context, from int, timeout time.Duration) {
	limit := min(maxProbeTime, timeout/2)
	ctx, cancel := context.WithTimeout(ctx, limit)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()

	type answer struct{ node, status int }
	answers := make(chan answer, len(n.urls))
	asked, answered := 0, 0
	for answered < len(n.urls) {
		var next <-chan time.Time
		if asked < len(n.urls) {
			i := (from + asked) % len(n.urls)
			asking.Go(func() {
				// The error can be dropped: if no node responds, the command's own call fails and reports why.
				status, _ := n.readyStatus(ctx, n.urls[i])
				answers <- answer{i, status}
			})
			asked++
			next = time.After(min(hedgeDelay, limit/time.Duration(2*len(n.urls))))
		}

		select {
		case a := <-answers:
			answered++
			if a.status == http.StatusOK || a.status == http.StatusServiceUnavailable {
				n.mu.Lock()
				n.currentIndex = a.node
				n.mu.Unlock()
			}
			if a.status == http.StatusOK {
				return
			}
		case <-next:
		}
	}
}

// Strays returns a warning for each configured node that is running standalone instead of in a cluster. It returns nil
// if only one node is configured. [Env.HTTPClient] must have been called.
func (c *Env) Strays(ctx context.Context) []string {
	n := c.nodes
	if !n.hasSeveral() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, min(standaloneProbeTimeout, c.Timeout))
	defer cancel()

	found := make([]string, len(n.urls))
	var asking sync.WaitGroup
	for i, node := range n.urls {
		asking.Go(func() {
			if _, err := n.readyStatus(ctx, node); errors.Is(err, transport.ErrAlone) {
				found[i] = node.Host + ": " + err.Error()
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(found, func(s string) bool { return s == "" })
}

// readyStatus returns the status of a node's /readyz, or 0 if the node does not answer.
func (n *nodeList) readyStatus(ctx context.Context, node *url.URL) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, node.JoinPath("readyz").String(), nil)
	if err != nil {
		return 0, err
	}
	res, err := n.probeTransport.RoundTrip(req)
	if err != nil {
		return 0, err
	}
	_ = res.Body.Close() // only the status code matters
	return res.StatusCode, nil
}

// currentNodeTransport is a transport that sends each request to the node in use.
type currentNodeTransport struct {
	base  http.RoundTripper
	nodes *nodeList
}

func (t currentNodeTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if host := t.nodes.current().Host; host != r.URL.Host {
		r = r.Clone(r.Context())
		r.URL.Host, r.Host = host, host
	}
	return t.base.RoundTrip(r)
}

// CloseIdleConnections forwards [http.Client.CloseIdleConnections] to the base transport.
func (t currentNodeTransport) CloseIdleConnections() {
	(&http.Client{Transport: t.base}).CloseIdleConnections()
}

// isReadOnly reports whether a request has no side effects, so that it may be retried on any node.
func isReadOnly(req any) bool {
	switch req.(type) {
	case *revokdv1.CheckRequest, *revokdv1.StatusRequest, *revokdv1.RehearseRequest, *revokdv1.MembersRequest,
		*revokdv1.NodesRequest, *revokdv1.DiagnoseRequest, *revokdv1.CheckBatchRequest:
		return true
	}
	return false
}

// allowsFailover reports whether err is a node's response after which a write may go to another node: the request was
// not executed, or the node's disk has failed, so that only another node can acknowledge it.
func allowsFailover(err error) bool {
	detail := wire.Detail[revokdv1.ErrorDetail](err)
	kinds := []string{"not_ready", "clock", "keys_unavailable", "disk"}
	return connect.IsWireError(err) && slices.Contains(kinds, detail.GetKind())
}

// isForOneNode reports whether a request changes only the node that gets it.
func isForOneNode(req any) bool {
	_, leave := req.(*revokdv1.LeaveRequest)
	local, ok := req.(interface{ GetLocal() bool })
	return leave || ok && local.GetLocal()
}

// ClusterURL returns a value for REVOKD_URL, still without a token: the addresses and the CA certificate of the
// configured nodes. If addrs is not empty, it replaces the configured addresses.
func (c *Env) ClusterURL(addrs []string) (*nodeurl.URL, error) {
	if len(addrs) > 0 {
		c.Addr = addrs[0]
	}
	n, err := c.findNodes()
	if err != nil {
		return nil, err
	}

	scheme := n.urls[0].Scheme
	nodes := n.urls
	for _, addr := range addrs[min(1, len(addrs)):] {
		node, err := c.parseAddr(addr, scheme, "--addr", n.hasCA())
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
	}

	u := &nodeurl.URL{TLS: scheme == "https"}
	hosts := make([]string, len(nodes))
	for i, node := range nodes {
		hosts[i] = node.Host
		if node.Scheme != scheme || len(node.Path) > 1 {
			return nil, Usagef("--addr: conflict: the addresses in a URL have one scheme and no path")
		}
	}
	if err := u.SetAddrs(hosts); err != nil {
		return nil, Usagef("--addr: %w", err)
	}

	// Collect the CA certificates: from REVOKD_URL or the CA file, and from the cluster secret.
	u.Authorities = n.tls.CAText
	if !u.TLS {
		u.Authorities = nil
	} else if u.Authorities == nil && n.tls.CA != "" {
		if u.Authorities, err = ReadAuthorities(n.tls.CA); err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
	}
	for _, a := range n.tls.Derived {
		u.Authorities = slices.Concat(u.Authorities, []byte("\n"), a.PEM())
	}
	return u, nil
}

// ReadAuthorities returns the content of a CA file, after checking that a client could load it.
func ReadAuthorities(path string) ([]byte, error) {
	if _, err := pki.Load(pki.Config{CA: path, Clock: clock.System()}); err != nil {
		return nil, err
	}
	return textfile.Read(path, nodeurl.MaxBytes)
}

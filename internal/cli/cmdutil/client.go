package cmdutil

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// DefaultAddr is the node that commands call if no flag, variable or file names one.
const DefaultAddr = "http://127.0.0.1:" + nodeurl.DefaultPort

// MaxResponse is the size limit in bytes of a node's response.
const MaxResponse = 16 << 20

// AddClientFlags adds the flags of all commands that talk to a node.
func (c *Env) AddClientFlags(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false // --help lists the flags in declaration order
	cmd.Flags().StringVar(&c.Addr, "addr", "", "URL or host:port of the node (env REVOKD_ADDR, default the nodes of REVOKD_URL or REVOKD_CONFIG, else "+DefaultAddr+")")
	c.AddSecretFlag(cmd, "file with the cluster secret; it turns on TLS, and makes you an admin")
	FileVar(cmd.Flags(), &c.TLS.CA, "tls-ca", "", "file with the cluster's CA certificate; it turns on TLS (env REVOKD_TLS_CA)")
	FileVar(cmd.Flags(), &c.TLS.Cert, "tls-cert", "", "file with your certificate, whose role says what you may do (env REVOKD_TLS_CERT)")
	FileVar(cmd.Flags(), &c.TLS.Key, "tls-key", "", "file with the key of the certificate (env REVOKD_TLS_KEY)")
	FileVar(cmd.Flags(), &c.tokenFile, "token-file", "", "file with a bearer token that identifies you instead of a certificate (env REVOKD_TOKEN_FILE)")
	cmd.Flags().DurationVar(&c.Timeout, "timeout", 10*time.Second, "how long to wait for the answer, including retries")
	c.AddOutputFlag(cmd)
}

// IsClientFlag reports whether [Env.AddClientFlags] adds a flag of that name.
func IsClientFlag(name string) bool {
	var cmd cobra.Command
	new(Env).AddClientFlags(&cmd)
	return cmd.Flags().Lookup(name) != nil
}

// HTTPClient returns an HTTP/2 client with the user's TLS settings and bearer token, and the base URL of a node. If
// several nodes are configured, it picks one that is ready.
func (c *Env) HTTPClient() (client *http.Client, base string, err error) {
	n, err := c.findNodes()
	if err != nil {
		return nil, "", err
	}

	var cfg *tls.Config
	if n.current().Scheme == "https" {
		source, err := pki.Load(n.tls)
		if err != nil {
			return nil, "", fmt.Errorf("--tls-ca, --tls-cert, --tls-key: %w", err)
		}
		cfg = source.ClientConfig("")
	}

	token := n.bearerToken
	if path := cmp.Or(c.tokenFile, c.Getenv("REVOKD_TOKEN_FILE")); path != "" {
		if token, err = bearer.ReadFile(path); err != nil {
			return nil, "", fmt.Errorf("--token-file: %w", err)
		}
	}

	conn := transport.New(cfg, nil)
	if cfg == nil {
		n.http1.watch(conn)
	}
	members := &transport.Members{Base: certDiagnoser{conn}, Addrs: n.addrs, Mono: clock.System().Mono}
	n.pickInitialNode(members, c.Timeout)
	base, err = c.BaseURL()
	calls := &bearer.Transport{Base: &transport.Deadlines{Base: members}, Token: token}
	return &http.Client{Transport: currentNodeTransport{calls, n}}, base, err
}

// probedCertError wraps a certificate rejection that [certDiagnoser] found with a separate probe after a request had
// failed. Unlike a handshake error of the request itself, it does not prove that the node never got the request.
type probedCertError struct{ error }

func (e *probedCertError) Unwrap() error { return e.error }

// certDiagnoser is a transport that, after a failed request, checks whether the node rejects the client certificate.
type certDiagnoser struct{ *transport.Transport }

func (t certDiagnoser) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.Transport.RoundTrip(r)
	if err != nil && r.Context().Err() == nil && !isHandshakeError(err) {
		if refused := t.Refused(r.Context(), r.URL.Host, err); refused != nil {
			return nil, &probedCertError{refused}
		}
	}
	return res, err
}

// RevocationService returns a client for the node's revocation API.
func (c *Env) RevocationService() (revokdv1connect.RevocationServiceClient, error) {
	client, base, err := c.HTTPClient()
	if err != nil {
		return nil, err
	}
	return revokdv1connect.NewRevocationServiceClient(client, base, connect.WithReadMaxBytes(MaxResponse)), nil
}

// ClusterService returns a client for the node's administration API.
func (c *Env) ClusterService() (revokdv1connect.ClusterServiceClient, error) {
	client, base, err := c.HTTPClient()
	if err != nil {
		return nil, err
	}
	return revokdv1connect.NewClusterServiceClient(client, base, connect.WithReadMaxBytes(MaxResponse)), nil
}

// retryDelays is the backoff schedule of [Call].
var retryDelays = []time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 800 * time.Millisecond}

// Method is a unary method of a generated client.
type Method[Req, Res any] func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// Call calls m within --timeout, and retries with backoff while the node is unavailable. A write can safely be retried
// on the same node, which recognizes its idempotency key. Other nodes do not know that key, so a write fails over only
// if it was certainly not executed, or if the first node's disk has failed.
func Call[Req, Res any](ctx context.Context, c *Env, m Method[Req, Res], req *Req) (*Res, error) {
	if c.Timeout <= 0 {
		return nil, Usagef("--timeout: out of range: more than 0")
	}
	if c.nodes.hasSeveral() && isForOneNode(req) {
		return nil, Usagef("--addr: missing: this changes one node, and the settings name several")
	}

	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	if !isReadOnly(req) {
		ctx = transport.WithWrite(ctx)
	}

	responseLost := false  // an attempt may have reached a node without a response coming back
	maybeExecuted := false // an attempt may have been executed, so a write must not fail over
	var lastErr error      // last error before the timeout; more informative than the timeout itself
	for attempt := 0; ; attempt++ {
		request := connect.NewRequest(req)
		request.Header().Set(wire.HeaderCommand, "1")
		res, err := m(ctx, request)
		if err == nil {
			return res.Msg, nil
		}

		// Work out what this attempt may have done on the node.
		stray := errors.Is(err, transport.ErrAlone)
		maybeExecuted = maybeExecuted || !allowsFailover(err) && !isDialError(err) && !stray
		if ctx.Err() == nil || lastErr == nil {
			lastErr = err
		}
		err = lastErr
		responseLost = responseLost ||
			!connect.IsWireError(err) && !errors.Is(err, platform.ErrConnRefused) && !stray &&
				(!isHandshakeError(err) || errors.As(err, new(*probedCertError)))

		// A connection that the server closes immediately can look like a cancellation. A retry finds the real cause.
		closedEarly := connect.CodeOf(err) == connect.CodeCanceled && ctx.Err() == nil
		retry := (connect.CodeOf(err) == connect.CodeUnavailable || closedEarly) && attempt < len(retryDelays) &&
			!isHandshakeError(err)
		if retry {
			select {
			case <-time.After(retryDelays[attempt]):
				if !maybeExecuted || isReadOnly(req) {
					c.FailOver(ctx)
				}
				continue
			case <-ctx.Done():
			}
		}

		if c.nodes.hasSeveral() && !maybeExecuted && isDialError(err) {
			return nil, fmt.Errorf("nobody listens at any of the %d addresses: %s",
				len(c.nodes.urls), rootCauseText(err))
		}
		err = c.ExplainFailure(err)
		if responseLost {
			err = &AmbiguousError{err}
		}
		return nil, err
	}
}

// isDialError reports whether a call has failed before there was a connection.
func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// isHandshakeError reports whether the connection was rejected before the node read a request: the TLS handshake
// failed, or the client would not send its bearer token in plaintext.
func isHandshakeError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return pki.IsRefusal(err) || errors.Is(err, bearer.ErrPlaintext) ||
		ok && op.Op == "remote error" // a TLS alert
}

// rootCauseText returns the text of an error without the prefixes of the HTTP layers.
func rootCauseText(err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Error()
	}
	var remote *connect.Error
	if errors.As(err, &remote) {
		return remote.Message()
	}
	if request, ok := errors.AsType[*url.Error](err); ok {
		return request.Err.Error()
	}
	return err.Error()
}

// AmbiguousError is the error of a call whose response was lost: the node may or may not have executed it.
type AmbiguousError struct{ error }

func (e *AmbiguousError) Unwrap() error { return e.error }

// ErrNoMethod means that the server does not implement the called method, for example because it answered 404.
var ErrNoMethod = errors.New("is this a revokd node of this version?")

// ExplainFailure rewrites a connection or TLS error as advice to the user. Errors that a node has sent are returned
// unchanged.
func (c *Env) ExplainFailure(err error) error {
	base, baseErr := c.BaseURL()
	if baseErr != nil {
		return baseErr
	}

	var remote *connect.Error
	switch {
	case errors.As(err, &remote) && connect.IsWireError(err):
		return err
	case errors.Is(err, bearer.ErrPlaintext):
		if c.nodes.bearerToken != "" {
			return fmt.Errorf("%s: REVOKD_URL: not allowed: %w", base, bearer.ErrPlaintext)
		}
		return fmt.Errorf("%s: --token-file: not allowed: %w (--tls-ca)", base, bearer.ErrPlaintext)
	case errors.Is(err, platform.ErrConnRefused):
		return fmt.Errorf("nobody listens at %s: is `revokd agent` running there? (--addr or REVOKD_ADDR names the node)", base)
	case isHandshakeError(err) && c.nodes.tls.Derived != nil && c.nodes.tls.Cert == "":
		return fmt.Errorf("%s does not use the secret of --cluster-secret-file, or a clock is wrong: %s",
			base, rootCauseText(err))
	case isHandshakeError(err) && errors.As(err, new(*net.OpError)):
		return fmt.Errorf("%s does not accept the certificate of --tls-cert: "+
			"is it from the node's CA and cluster, and not expired? (%s)", base, rootCauseText(err))
	case isHandshakeError(err) && c.nodes.tls.CAText != nil:
		return fmt.Errorf("%s is not accepted as a node of the cluster of REVOKD_URL, which may be out of date: %s",
			base, rootCauseText(err))
	case isHandshakeError(err):
		return fmt.Errorf("%s is not accepted as a node of the cluster of --tls-ca: %s", base, rootCauseText(err))
	case isConnClosed(err) && c.nodes.http1.has(c.nodes.current().Host),
		strings.Contains(err.Error(), "http2: frame too large"): // net/http has no error value for another protocol
		return fmt.Errorf("%s does not speak HTTP/2: is this a revokd node?", base)
	case isConnClosed(err) && strings.HasPrefix(base, "http:"):
		return fmt.Errorf("%s closes the connection: does it want TLS? "+
			"(--cluster-secret-file, or --tls-ca, --tls-cert, --tls-key) Or is this the gossip port? "+
			"The API has another port, by default "+nodeurl.DefaultPort, base)
	case connect.CodeOf(err) == connect.CodeDeadlineExceeded:
		return fmt.Errorf("no answer from %s within %s (--timeout)", base, c.Timeout)
	case connect.CodeOf(err) == connect.CodeCanceled:
		return errors.New("interrupted")
	case connect.CodeOf(err) == connect.CodeUnimplemented:
		return fmt.Errorf("%s: %s: %w", base, remote.Message(), ErrNoMethod)
	case remote != nil:
		return fmt.Errorf("%s: %s", base, cmp.Or(remote.Message(), remote.Code().String()))
	}
	return fmt.Errorf("%s: %w", base, err)
}

// isConnClosed reports whether the server closed the connection. If that happens before the first response, net/http
// sometimes has no error value to compare, so the message is matched too.
func isConnClosed(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, platform.ErrConnReset) || errors.Is(err, platform.ErrConnBroken) ||
		strings.Contains(err.Error(), "http2: client conn could not be established")
}

// longTimeout is the default --timeout of commands for which the called node must wait for other nodes.
const longTimeout = 30 * time.Second

// LongTimeout raises the default of cmd's --timeout to longTimeout. Call it after [Env.AddClientFlags].
func (c *Env) LongTimeout(cmd *cobra.Command) {
	f := cmd.Flags().Lookup("timeout")
	f.DefValue = longTimeout.String()
	cmd.PreRun = func(*cobra.Command, []string) {
		if !f.Changed {
			c.Timeout = longTimeout
		}
	}
}

package main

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
	"syscall"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/textfile"
	"github.com/revokd/revokd/internal/transport"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// defaultAddr is the default address of a node.
const defaultAddr = "http://127.0.0.1:7950"

// maxAnswer is the largest size of an answer.
const maxAnswer = 16 << 20

// clientFlags adds the flags of all commands that talk to a node.
func (c *cli) clientFlags(cmd *cobra.Command) {
	cmd.Flags().SortFlags = false // in the order of the calls
	cmd.Flags().StringVar(&c.addr, "addr", "", "URL or host:port of the node (env REVOKD_ADDR, default the nodes of REVOKD_URL or REVOKD_CONFIG, else "+defaultAddr+")")
	fileVar(cmd.Flags(), &c.tls.ca, "tls-ca", "", "file with the authority of the cluster; it turns on TLS (env REVOKD_TLS_CA)")
	fileVar(cmd.Flags(), &c.tls.cert, "tls-cert", "", "file with your certificate, whose role says what you may do (env REVOKD_TLS_CERT)")
	fileVar(cmd.Flags(), &c.tls.key, "tls-key", "", "file with the key of the certificate (env REVOKD_TLS_KEY)")
	fileVar(cmd.Flags(), &c.bearer, "token-file", "", "file with a bearer token that identifies you instead of a certificate (env REVOKD_TOKEN_FILE)")
	cmd.Flags().DurationVar(&c.timeout, "timeout", 10*time.Second, "how long to wait for the answer, including retries")
	c.outputFlag(cmd)
}

// agentHere returns the settings of an agent in the same environment, from its variables and from the file that REVOKD_CONFIG names. Unreadable settings,
// such as those of another user, count as missing.
func (c *cli) agentHere() *app.AgentConfig {
	if c.here != nil {
		return c.here
	}
	cmd := &cobra.Command{}
	a := c.agentFlags(cmd)
	c.here = &a.cfg
	switch err := a.settings.resolve(cmd, c.environ); {
	case err != nil:
		c.here = &app.AgentConfig{}
	case a.settings.sources["api-addr"] == fromDefault:
		c.here.APIAddr = ""
	case a.settings.sources["api-addr"] != variable("api-addr"): // the variable names one node
		c.otherNodes = a.settings.otherNodes
	}
	return c.here
}

func (c *cli) getenv(name string) string {
	for _, kv := range c.environ {
		if k, v, _ := strings.Cut(kv, "="); k == name {
			return textfile.Value(v)
		}
	}
	return ""
}

// httpClient returns a client for a node, and its URL. Of several nodes it takes one that is ready.
func (c *cli) httpClient() (client *http.Client, base string, err error) {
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
	token := n.token
	if path := cmp.Or(c.bearer, c.getenv("REVOKD_TOKEN_FILE")); path != "" {
		if token, err = bearer.ReadFile(path); err != nil {
			return nil, "", fmt.Errorf("--token-file: %w", err)
		}
	}
	conn := transport.New(cfg, nil)
	n.begin(conn, c.timeout)
	base, err = c.baseURL()
	return &http.Client{Transport: toNodeInUse{&bearer.Transport{Base: telling{conn}, Token: token}, n}}, base, err
}

// likely is the probable reason for an error. It was found out afterwards, so the failed call may have come further.
type likely struct{ error }

func (e *likely) Unwrap() error { return e.error }

// telling is a transport that finds out whether a call has failed because the node refuses our certificate.
type telling struct{ *transport.Transport }

func (t telling) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := t.Transport.RoundTrip(r)
	if err != nil && r.Context().Err() == nil && !noHandshake(err) {
		if refused := t.Refused(r.Context(), r.URL.Host, err); refused != nil {
			return nil, &likely{refused}
		}
	}
	return res, err
}

func (c *cli) service() (revokdv1connect.RevocationServiceClient, error) {
	client, base, err := c.httpClient()
	if err != nil {
		return nil, err
	}
	return revokdv1connect.NewRevocationServiceClient(client, base, connect.WithReadMaxBytes(maxAnswer)), nil
}

func (c *cli) clusterService() (revokdv1connect.ClusterServiceClient, error) {
	client, base, err := c.httpClient()
	if err != nil {
		return nil, err
	}
	return revokdv1connect.NewClusterServiceClient(client, base, connect.WithReadMaxBytes(maxAnswer)), nil
}

// retries are the pauses before further attempts while the node is unavailable.
var retries = []time.Duration{50 * time.Millisecond, 200 * time.Millisecond, 800 * time.Millisecond}

// method is a unary method of a generated client.
type method[Req, Res any] func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// call calls a method. While the node is unavailable, it repeats the same request a few times. A repeated write changes nothing, because it carries an
// idempotency key. Only one node knows that key, so a write goes to another node only if no attempt has been begun.
func call[Req, Res any](ctx context.Context, c *cli, m method[Req, Res], req *Req) (*Res, error) {
	if c.timeout <= 0 {
		return nil, usagef("--timeout: out of range: more than 0")
	}
	if c.nodes.several() && isForOneNode(req) {
		return nil, usagef("--addr: missing: this changes one node, and the settings name several")
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	arrived := false // the request may have arrived
	begun := false   // a node may have carried it out
	var whole error  // the last error that was not a timeout; it gives the reason
	for attempt := 0; ; attempt++ {
		res, err := m(ctx, connect.NewRequest(req))
		if err == nil {
			return res.Msg, nil
		}
		begun = begun || !turnedAway(err) && !notDialed(err)
		if ctx.Err() == nil || whole == nil {
			whole = err
		}
		err = whole
		arrived = arrived || !connect.IsWireError(err) && !errors.Is(err, syscall.ECONNREFUSED) && (!noHandshake(err) || errors.As(err, new(*likely)))
		// If the other side closes a connection at once, the error can look like a cancelation. The next attempt finds the reason.
		ended := connect.CodeOf(err) == connect.CodeCanceled && ctx.Err() == nil
		again := (connect.CodeOf(err) == connect.CodeUnavailable || ended) && attempt < len(retries) && !noHandshake(err)
		if again {
			select {
			case <-time.After(retries[attempt]):
				if c.nodes.several() && (!begun || changesNothing(req)) {
					c.nodes.moveOn(ctx, c.timeout)
				}
				continue
			case <-ctx.Done():
			}
		}
		if c.nodes.several() && !begun && notDialed(err) {
			return nil, fmt.Errorf("nobody listens at any of the %d addresses: %s", len(c.nodes.urls), rootCause(err))
		}
		err = c.explainFailure(err)
		if arrived {
			err = &lostAnswer{err}
		}
		return nil, err
	}
}

// notDialed reports whether a call has failed before there was a connection.
func notDialed(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// noHandshake reports whether one side has refused the other's certificate. Then no request was sent, or none was read.
func noHandshake(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return pki.IsRefusal(err) || errors.Is(err, bearer.ErrPlaintext) ||
		ok && op.Op == "remote error" // a TLS alert
}

// rootCause returns the text of an error without the prefixes of the HTTP layers.
func rootCause(err error) string {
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

// lostAnswer: the call may or may not have been carried out.
type lostAnswer struct{ error }

func (e *lostAnswer) Unwrap() error { return e.error }

// errNoMethod: the server does not know the method and has answered 404.
var errNoMethod = errors.New("is this a revokd node of this version?")

// explainFailure adds advice to errors that occur before a node answers.
func (c *cli) explainFailure(err error) error {
	base, baseErr := c.baseURL()
	if baseErr != nil {
		return baseErr
	}
	var remote *connect.Error
	switch {
	case errors.As(err, &remote) && connect.IsWireError(err):
		return err
	case errors.Is(err, bearer.ErrPlaintext):
		if c.nodes.token != "" {
			return fmt.Errorf("%s: REVOKD_URL: not allowed: %w", base, bearer.ErrPlaintext)
		}
		return fmt.Errorf("%s: --token-file: not allowed: %w (--tls-ca)", base, bearer.ErrPlaintext)
	case errors.Is(err, syscall.ECONNREFUSED):
		return fmt.Errorf("nobody listens at %s: is `revokd agent` running there? (--addr or REVOKD_ADDR names the node)", base)
	case noHandshake(err) && errors.As(err, new(*net.OpError)):
		return fmt.Errorf("%s does not accept the certificate of --tls-cert: is it from the node's authority and cluster, and not expired? (%s)", base, rootCause(err))
	case noHandshake(err):
		return fmt.Errorf("%s is not accepted as a node of the cluster of --tls-ca: %s", base, rootCause(err))
	case closed(err) && strings.HasPrefix(base, "http:"):
		return fmt.Errorf("%s closes the connection: does it want TLS? (--tls-ca, --tls-cert, --tls-key) Or is this the gossip port? The API has another port, by default 7950", base)
	case strings.Contains(err.Error(), "http2: frame too large"): // net/http has no error value for an answer in HTTP/1.1
		return fmt.Errorf("%s does not speak HTTP/2: is this a revokd node?", base)
	case connect.CodeOf(err) == connect.CodeDeadlineExceeded:
		return fmt.Errorf("no answer from %s within %s (--timeout)", base, c.timeout)
	case connect.CodeOf(err) == connect.CodeCanceled:
		return errors.New("interrupted")
	case connect.CodeOf(err) == connect.CodeUnimplemented:
		return fmt.Errorf("%s: %s: %w", base, remote.Message(), errNoMethod)
	case remote != nil:
		return fmt.Errorf("%s: %s", base, cmp.Or(remote.Message(), remote.Code().String()))
	}
	return fmt.Errorf("%s: %w", base, err)
}

// closed reports whether the other side has closed the connection. For one that was closed before the first answer net/http has no value at times, only words.
func closed(err error) bool {
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) ||
		strings.Contains(err.Error(), "http2: client conn could not be established")
}

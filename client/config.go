package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/slogbridge"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/ttlstore"
)

// Freshness says which voters a replica must have caught up with, within MaxStaleness, to answer Active.
type Freshness uint8

// The levels. The zero Freshness is Quorum.
const (
	Quorum Freshness = iota // a majority of the voters
	All
	// Any sets no limit on staleness. As [Config.Freshness] it also takes no lease: no write waits for the client, and
	// its checks may miss writes that have returned.
	Any
)

// Mode says which records a replica holds.
type Mode uint8

// The modes. The zero Mode is Full.
const (
	// Full holds every record, so no check leaves the process while the client has a lease. The package comment
	// compares the memory of both modes.
	Full Mode = iota
	// Filter holds a Bloom filter of about 2 bytes per record, and the records received since the filter was built. A
	// check that hits the filter asks a node. That is one check in a thousand by chance, and every check for which
	// the filter has a record: of a revoked token, but also of a later login of a user, client or tenant with a cutoff.
	// Without the answer of a node that is not stale, these tokens are refused, whatever [Config.OnUnknown] says.
	Filter
)

// Config of a [Client]. Zero fields mean the defaults.
type Config struct {
	// URL says where the nodes are, in the form of REVOKD_URL: http://127.0.0.1:7950, or the output of "revokd url",
	// which is a secret. It has the defaults of Addrs, TLS and TokenFile. With URL the environment is not read.
	URL string
	// Addrs are the API addresses of nodes: host:port, or dns+name:port for all addresses of a name. Names are resolved
	// before each session.
	//
	// Without URL, the variable REVOKD_URL or the file in REVOKD_URL_FILE takes its place. With Addrs that one is
	// ignored if TLS has a certificate, and with a warning if it is malformed or cannot be meant for these addresses.
	Addrs []string
	// TLS is required for addresses other than loopback: see [LoadTLS]. Its VerifyConnection, if any, is called again
	// every second for each open connection, with HandshakeComplete set. An error closes that connection. Nil: no TLS.
	TLS *tls.Config
	// TokenFile names a file with a bearer token that identifies this client in place of a certificate. A replaced file
	// is read within seconds. Without TLS the token is sent to loopback addresses only. Empty: no token.
	TokenFile string
	// Dial connects to a node, as [net.Dialer.DialContext] does; for proxies and tests. Nil: a dialer that gives up
	// after 3 s.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Name of this replica in the lists that nodes show. Default: the host name and a random part.
	Name string

	Mode Mode
	// AskTimeout bounds how long a check waits for nodes in Filter mode, once the filter has arrived; default 500 ms.
	AskTimeout time.Duration

	Freshness    Freshness
	MaxStaleness time.Duration // default 30 s
	OnUnknown    Policy        // default Deny
	// UserClaim is the nodes' --user-claim, or "sub" if they have none. It counts only until a node has answered, so
	// only with [Allow]. Without it, revokdauth.User is meanwhile empty if several claims may be the user.
	UserClaim string
	// ProbeEvery is how often the client probes the node, which renews its lease; default 1 s, at most 2 s and
	// MaxStaleness/3.
	ProbeEvery time.Duration

	// Store limits the replica's memory.
	Store ttlstore.Config
	// MinBackoff and MaxBackoff limit the pause before the client tries another node. Default 100 ms and 5 s, with
	// jitter.
	MinBackoff, MaxBackoff time.Duration

	// Slog gets one line, with the cause, when [Open] has to wait, when a node refuses the client, when checks become
	// Unknown, when they recover, and when the lease becomes short or full. Without Slog and Logger only the first is
	// logged, to [slog.Default], and so are a withheld lease, an ignored REVOKD_URL, a write that may miss tokens or
	// fails after its caller has left, a callback that panics, and advice about a missing setting or nil claims.
	Slog *slog.Logger
	// Logger is Slog for services that use hclog. Set at most one of them.
	Logger hclog.Logger

	url       *nodeurl.URL // set by useURL
	adviceLog hclog.Logger // for the lines that go to slog.Default if no logger is set
	clock     clock.Clock
	hooked    //lint:ignore U1000 package replica uses its promoted method
}

// hooked has the options that only revokd may set, without a name in the API.
type hooked = replica.Hooked

// validate checks the configuration and fills in its defaults, including those from a URL.
func (c *Config) validate() error {
	if err := c.chooseLogger(); err != nil {
		return err
	}
	if c.Dial != nil {
		c.Dial = c.withRecover(c.Dial)
	}
	if err := c.useURL(); err != nil {
		return err
	}

	if len(c.Addrs) == 0 || len(c.Addrs) > 64 {
		return fmt.Errorf("%w: Addrs: must have 1 to 64 addresses", ErrConfig)
	}
	for _, a := range c.Addrs {
		if _, _, err := net.SplitHostPort(strings.TrimPrefix(a, "dns+")); err != nil {
			return fmt.Errorf("%w: Addrs: must be host:port or dns+name:port", ErrConfig)
		}
	}
	if c.ProbeEvery > follow.MaxProbeEvery {
		return fmt.Errorf("%w: ProbeEvery: must be at most %s, because nodes close idle sessions",
			ErrConfig, follow.MaxProbeEvery)
	}
	if c.MaxStaleness < 0 || c.ProbeEvery < 0 || c.MinBackoff < 0 || c.MaxBackoff < 0 || c.AskTimeout < 0 ||
		c.Freshness > Any || c.Mode > Filter {
		return fmt.Errorf("%w: a limit is out of range", ErrConfig)
	}

	c.MaxStaleness = cmp.Or(c.MaxStaleness, 30*time.Second)
	c.AskTimeout = cmp.Or(c.AskTimeout, 500*time.Millisecond)
	c.ProbeEvery = min(cmp.Or(c.ProbeEvery, time.Second), max(c.MaxStaleness/3, time.Millisecond))
	c.MinBackoff = cmp.Or(c.MinBackoff, 100*time.Millisecond)
	c.MaxBackoff = max(cmp.Or(c.MaxBackoff, 5*time.Second), c.MinBackoff)

	if c.Name == "" {
		var b [4]byte
		rand.Read(b[:])
		host, _ := os.Hostname()
		c.Name = fmt.Sprintf("%.48s-%s", host, hex.EncodeToString(b[:]))
	}
	if len(c.Name) > 64 {
		return fmt.Errorf("%w: Name: must have 1 to 64 bytes", ErrConfig)
	}

	if c.UserClaim != "" {
		var err error
		if c.UserClaim, err = revocation.CanonicalName(c.UserClaim); err != nil {
			return fmt.Errorf("%w: UserClaim: %w", ErrConfig, err)
		}
	}
	hooks := replica.HooksOf(c)
	if forAddr, ok := replica.HooksByAddr.Load(c.Addrs[0]); ok && hooks.Clock == nil {
		*hooks = forAddr.(replica.Hooks)
	}
	c.clock = cmp.Or(hooks.Clock, clock.System())
	if c.TokenFile != "" {
		if _, err := bearer.ReadFile(c.TokenFile); err != nil {
			return fmt.Errorf("%w: TokenFile: %w", ErrConfig, err)
		}
	}
	return nil
}

// replica returns the configuration of the replica. c must be validated.
func (c *Config) replica() replica.Config {
	hooks := *replica.HooksOf(c)
	return replica.Config{
		Nodes: nodepool.Config{
			Addrs: c.Addrs, TLS: c.TLS, Dial: c.Dial, LookupHost: hooks.LookupHost,
			Authorize: c.withToken, Wrap: hooks.Transport, Reword: c.reword,
			Backoff: backoff.Exponential{Min: c.MinBackoff, Max: c.MaxBackoff}, Clock: c.clock, Logger: c.Logger,
		},
		Advice: c.adviceLog, Name: c.Name, Mode: replica.Mode(c.Mode), Store: c.Store, UserClaim: c.UserClaim,
		Freshness: view.Level(c.Freshness), MaxStaleness: c.MaxStaleness, ProbeEvery: c.ProbeEvery,
		AskTimeout: c.AskTimeout, StartAlone: c.OnUnknown != Deny(), FailOpen: c.OnUnknown.allow, Hooks: hooks,
		Frozen: os.Getenv("AWS_LAMBDA_FUNCTION_NAME") != "",
	}
}

// chooseLogger sets Logger and adviceLog, so that neither is nil.
func (c *Config) chooseLogger() error {
	if c.Slog != nil && c.Logger != nil {
		return fmt.Errorf("%w: Slog, Logger: conflict: set only one of them", ErrConfig)
	}
	if c.Slog != nil && c.Slog.Handler() == nil { // it would panic at the first outage
		return fmt.Errorf("%w: Slog: must come from slog.New", ErrConfig)
	}

	if c.Slog != nil {
		c.Logger, c.Slog = slogbridge.New(c.Slog), nil
	}
	if c.Logger == nil { // a program that hangs at its start must say why, even without a log
		c.Logger, c.adviceLog = hclog.NewNullLogger(), slogbridge.New(slog.Default()).Named("revokd")
	} else {
		c.Logger = c.Logger.Named("revokd")
		c.adviceLog = c.Logger
	}
	return nil
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// withRecover turns a panic of dial, or a missing connection, into an error. net/http dials in goroutines of its own.
func (c *Config) withRecover(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		defer func() {
			replica.LogPanic(c.adviceLog, "Config.Dial", recover())
			if conn == nil && err == nil {
				err = errors.New("Config.Dial has returned no connection")
			}
		}()
		return dial(ctx, network, addr)
	}
}

// LoadTLS makes a [Config.TLS] from files that "revokd ca issue client" has written. The client presents this
// certificate, whose role says what it may do, and accepts only nodes of the same cluster, at any address. The files
// are read again for each new connection and every second. So a renewed certificate takes effect while the service
// runs, and removing a CA closes the connections to its nodes. If the new files are unusable, the former ones stay in
// use. With empty certFile and keyFile the client presents no certificate. Errors match [ErrConfig].
func LoadTLS(certFile, keyFile, caFile string) (*tls.Config, error) {
	source, err := pki.Load(pki.Config{CA: caFile, Cert: certFile, Key: keyFile, Clock: clock.System()})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}

	cfg := source.ClientConfig("")
	if certFile == "" {
		cfg.GetClientCertificate = nil // tells useURL that there is no certificate, so a token is needed
	}

	verify := cfg.VerifyConnection
	cfg.VerifyConnection = func(cs tls.ConnectionState) error { // runs before the client sends its certificate
		_ = source.Reload() // on failure the former files stay in use
		return verify(cs)
	}
	return cfg, nil
}

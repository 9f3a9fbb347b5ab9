// Package access knows who is calling, and which role that caller has.
//
// A [Guard] identifies a caller by its address, its certificate and its bearer token, whatever the protocol is. The
// time to find a token does not depend on the token. Neither an error nor a [Caller] contains a token. A credentials
// file is accepted as a whole or not at all. All types may be used concurrently.
package access

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/refusal"
)

// The groups of roles that routes name. Package admission limits what writers may write.
var (
	Readers        = append(pki.ClientRoles(), pki.RoleNode)
	Writers        = []pki.Role{pki.RoleWriter, pki.RoleAdmin, pki.RoleNode}
	Followers      = []pki.Role{pki.RoleSubscriber, pki.RoleAdmin, pki.RoleNode}
	Admins         = []pki.Role{pki.RoleAdmin}
	AdminsAndNodes = []pki.Role{pki.RoleAdmin, pki.RoleNode} // a node passes the request of an admin on to the others
)

// Config of a [Guard]. Without TLS and credentials every caller may do everything.
type Config struct {
	TLS         bool         // all connections have TLS
	Credentials *Credentials // nil: no tokens are accepted
	// Apps reports whether a connection comes from an application that may check and revoke without TLS. Loopback
	// addresses keep their rights, and all others are refused. Nil: addresses do not matter. Not with TLS.
	Apps func(local, remote netip.Addr) bool
	// AppActions limits the applications that show no credential. 0: no limit.
	AppActions admission.Actions
	Now        func() time.Time // the wall clock, for the end of credentials; required
}

// Guard identifies callers.
type Guard struct {
	cfg         Config
	credentials atomic.Pointer[Credentials]
	failures    admission.Buckets[string] // by address
	wrongTokens atomic.Uint64
	endings     endings

	mu      sync.Mutex
	streams map[*stream]struct{}
}

// NewGuard returns a Guard. It starts no goroutine.
func NewGuard(cfg Config) *Guard {
	g := &Guard{cfg: cfg, streams: map[*stream]struct{}{}}
	g.credentials.Store(cfg.Credentials)
	return g
}

// Zone is the kind of network that a connection comes from; see [Config.Apps].
type Zone int

// The zones.
const (
	Usual   Zone = iota // loopback, or any address if addresses do not matter
	Apps                // a network of applications
	Outside             // any other network
)

// Zone returns the zone of a connection.
func (g *Guard) Zone(c net.Conn) Zone {
	if g.cfg.Apps == nil {
		return Usual
	}
	switch remote := AddrOf(c.RemoteAddr().String()); {
	case remote.IsLoopback():
		return Usual
	case remote.IsValid() && g.cfg.Apps(AddrOf(c.LocalAddr().String()), remote):
		return Apps
	}
	return Outside
}

// AddrOf returns the IP address in ip:port. It is not valid for any other text.
func AddrOf(addr string) netip.Addr {
	at, _ := netip.ParseAddrPort(addr)
	return at.Addr().Unmap().WithZone("")
}

// Sender has what a request shows of its sender.
type Sender struct {
	Addr      string // ip:port
	Zone      Zone
	TLS       *tls.ConnectionState // nil without TLS
	Secret    string               // a bearer token
	HasSecret bool                 // also if the secret is empty or malformed
}

// Certified reports whether the sender has shown a certificate of the cluster.
func (s Sender) Certified() bool { return s.TLS != nil && len(s.TLS.VerifiedChains) > 0 }

func (s Sender) host() string { return HostOf(s.Addr) }

// HostOf returns an address without its port.
func HostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// Credentials returns the credentials in force, or nil.
func (g *Guard) Credentials() *Credentials { return g.credentials.Load() }

// Open reports whether callers need no credential.
func (g *Guard) Open() bool { return !g.cfg.TLS && g.Credentials() == nil }

// Authorize returns the caller if it has one of the roles. The caller is nil if it needs no credential. A known caller
// is returned with the error too. Applications have at most the rights of a writer.
func (g *Guard) Authorize(s Sender, roles []pki.Role) (*Caller, error) {
	switch {
	case s.Zone == Outside:
		return nil, refusal.ErrOutside
	case s.Zone == Apps && !slices.Contains(roles, pki.RoleWriter):
		return nil, refusal.ErrNotForApps
	case g.Open() && s.Zone == Apps:
		c := Application(s.host())
		c.Actions = g.cfg.AppActions
		return c, nil
	case g.Open():
		return nil, nil
	}
	caller, err := g.Identify(s)
	if err != nil || caller.Has(roles) {
		return caller, err
	}
	err = fmt.Errorf("%w: %w", refusal.ErrRole, refusal.Bad("", "not_allowed", "role", rolesText(roles)))
	if caller.ByToken() {
		err = refusal.InField("authorization", err)
	}
	return caller, err
}

func rolesText(roles []pki.Role) string {
	if len(roles) == 0 {
		return "no role"
	}
	names := make([]string, len(roles))
	for i, r := range roles {
		names[i] = string(r)
	}
	return "one of the roles " + strings.Join(names, ", ")
}

// Identify returns the owner of a credential. If the sender shows a token, only the token counts.
func (g *Guard) Identify(s Sender) (*Caller, error) {
	known := g.Credentials()
	switch {
	case known != nil && s.HasSecret:
		return g.byToken(s, known)
	case !s.Certified():
		return nil, refusal.ErrNoCredential
	}
	id, err := pki.PeerIdentity(*s.TLS)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", refusal.ErrNoCredential, err)
	}
	g.endings.saw(id, s.TLS.PeerCertificates[0].NotAfter, g.cfg.Now())
	c := known.Certificate(id)
	return &c, nil
}

// IdentifyAny is Identify for a request that needs no credential. A sender without one is known by its address.
func (g *Guard) IdentifyAny(s Sender) (c *Caller, stranger bool, err error) {
	if !s.Certified() && (!s.HasSecret || g.Credentials() == nil) {
		return Application(s.host()), true, nil
	}
	c, err = g.Identify(s)
	return c, false, err
}

// FailuresPerMinute is the number of wrong tokens that one address may send in a minute.
const FailuresPerMinute = 10

// byToken gives the same answer for wrong, expired and missing tokens. After too many failures an address is told so.
// A valid token from that address still passes, because others may share the address. Nobody can guess 128 bits.
func (g *Guard) byToken(s Sender, known *Credentials) (*Caller, error) {
	if s.TLS == nil && s.Zone != Apps && !bearer.Loopback(s.host()) {
		return nil, refusal.ErrPlaintext
	}
	if c, ok := known.Token(s.Secret, g.cfg.Now()); ok {
		g.endings.saw(pki.Identity{Role: c.Role, Name: c.Name}, c.Expires, g.cfg.Now())
		return &c, nil
	}
	g.wrongTokens.Add(1)
	if _, ok := g.failures.Take(s.host(), FailuresPerMinute/60., FailuresPerMinute, 1, g.cfg.Now()); !ok {
		return nil, refusal.ErrFailures
	}
	return nil, refusal.ErrNoCredential
}

// WrongTokens returns the number of bearer tokens that were shown and are not in force.
func (g *Guard) WrongTokens() uint64 { return g.wrongTokens.Load() }

// Ended reports whether the time of the caller's token is over. The caller may be nil.
func (g *Guard) Ended(c *Caller) bool {
	return c != nil && !c.Expires.IsZero() && !g.cfg.Now().Before(c.Expires)
}

// stream is an open call of a caller with a credential.
type stream struct {
	caller *Caller
	end    context.CancelCauseFunc
}

// SetCredentials replaces the credentials. A stream ends if the credential of its caller has changed.
func (g *Guard) SetCredentials(known *Credentials) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.credentials.Store(known)
	for s := range g.streams {
		if !known.Still(s.caller, g.cfg.Now()) {
			s.end(refusal.ErrNoCredential)
		}
	}
}

// StreamContext returns a context that ends with the caller's credential. The stream must call done at its end.
func (g *Guard) StreamContext(ctx context.Context, caller *Caller) (_ context.Context, done func()) {
	stopTimer := func() {}
	if caller == nil {
		return ctx, stopTimer
	}
	if !caller.Expires.IsZero() {
		ctx, stopTimer = context.WithTimeoutCause(ctx, caller.Expires.Sub(g.cfg.Now()), refusal.ErrNoCredential)
	}
	ctx, end := context.WithCancelCause(ctx)
	s := &stream{caller, end}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.streams[s] = struct{}{}
	if !g.Credentials().Still(caller, g.cfg.Now()) { // the credentials were replaced after the call was accepted
		end(refusal.ErrNoCredential)
	}
	return ctx, func() {
		g.mu.Lock()
		delete(g.streams, s)
		g.mu.Unlock()
		end(nil)
		stopTimer()
	}
}

// Package access authenticates callers and checks their roles.
//
// A [Guard] identifies a caller by its address, its account, its certificate and its bearer token, whatever the
// protocol is. The time to find a token does not depend on the token. Neither an error nor a [Caller] contains a token.
// A credentials file is accepted as a whole or not at all. All types may be used concurrently.
package access

import (
	"cmp"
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

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/trust"
)

// The sets of roles that API routes can require. Package admission further limits what writers may write.
var (
	Readers        = append(pki.ClientRoles(), pki.RoleNode)
	Writers        = []pki.Role{pki.RoleWriter, pki.RoleAdmin, pki.RoleNode}
	Followers      = []pki.Role{pki.RoleSubscriber, pki.RoleAdmin, pki.RoleNode}
	Admins         = []pki.Role{pki.RoleAdmin}
	AdminsAndNodes = []pki.Role{pki.RoleAdmin, pki.RoleNode} // a node forwards an admin's request to the other nodes
)

// Config configures a [Guard]. Without TLS, Credentials and Local, every caller may do everything.
type Config struct {
	TLS         bool         // all connections have TLS
	Credentials *Credentials // nil: no tokens are accepted
	Local       *Local       // must be nil with TLS or Credentials
	// Apps reports whether a connection comes from a network that the operator trusts, so that applications there may
	// check and revoke tokens without TLS. If Apps is set, connections from all other networks except loopback are
	// refused. If it is nil, any address is allowed. It must be nil if TLS is set.
	Apps func(local, remote netip.Addr) bool
	// AppActions is the set of writes that applications without a credential may make. If it is 0, those in the zone
	// [Apps] may make all, and the other accounts of the machine may log out and block.
	AppActions admission.Actions
	AppFilter  bool             // applications in the zone [Apps], and the callers of a sidecar, may have a filter
	Sidecar    bool             // callers on loopback may not subscribe either
	Now        func() time.Time // the wall clock, for the expiry of credentials; required
	// Trusted tracks running calls, so that they can be canceled when their credential is removed. If it is nil, the
	// Guard creates its own set.
	Trusted *trust.Set
}

// Guard identifies callers.
type Guard struct {
	cfg                 Config
	credentials         atomic.Pointer[Credentials]
	failureLimiter      admission.Buckets[string] // rate-limits wrong tokens, by the sender's IP address
	hangUpLimiter       admission.Buckets[struct{}]
	wrongTokens         atomic.Uint64
	recentRefusals      health.Streak // recent refusals of credentials; see [Guard.Conditions]
	expiringCredentials expiryTracker
}

// NewGuard returns a Guard. It starts no goroutine.
func NewGuard(cfg Config) *Guard {
	cfg.Trusted = cmp.Or(cfg.Trusted, new(trust.Set))
	g := &Guard{cfg: cfg}
	g.credentials.Store(cfg.Credentials)
	return g
}

// Zone is the kind of network that a connection comes from; see [Config.Apps].
type Zone int

// The zones.
const (
	Usual   Zone = iota // loopback, or any address if Config.Apps is nil
	Apps                // a network that Config.Apps trusts
	Outside             // any other network
)

// SenderOf returns what is known of all senders on a connection. Their account is looked up when it is first needed.
func (g *Guard) SenderOf(c net.Conn) Sender {
	s := Sender{Zone: g.zoneOf(c)}
	if g.cfg.Local != nil {
		s.account = sync.OnceValue(func() *Caller { return g.accountOf(c) })
	}
	return s
}

func (g *Guard) zoneOf(c net.Conn) Zone {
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

// AddrOf returns the IP address in ip:port. For any other string it returns the zero Addr.
func AddrOf(addr string) netip.Addr {
	at, _ := netip.ParseAddrPort(addr)
	return at.Addr().Unmap().WithZone("")
}

// Sender holds the address and the credentials that came with a request.
type Sender struct {
	Addr      string // ip:port
	Zone      Zone
	TLS       *tls.ConnectionState // nil without TLS
	Secret    string               // a bearer token
	HasSecret bool                 // a token was sent, even if it is empty or malformed
	Forwarded bool                 // the request says that it has passed a proxy

	account func() *Caller // see [Guard.accountOf]; [Guard.SenderOf] sets it if there is a [Config.Local]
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

// AcceptsNobody reports whether callers need a credential, but none would do: without TLS there are only tokens.
func (g *Guard) AcceptsNobody() bool {
	return !g.cfg.TLS && !g.Open() && g.Credentials().Tokens(g.cfg.Now()) == 0
}

// Authorize returns the caller if it has one of the roles. The caller is nil for an admin who needs no credential. An
// authenticated caller with the wrong role is returned together with the error. Senders in the zone [Apps] have at most
// the rights of a writer.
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
		c := g.identifyLocal(s)
		if !c.Has(roles) {
			return c, refusal.ErrAccount
		}
		return c, nil
	}

	// Count a refused token here and not in Identify, which also runs for public routes, where anybody may send one.
	caller, err := g.Identify(s)
	if err != nil && s.HasSecret {
		g.LockedOut(s.host())
	}
	if err != nil || caller.Has(roles) {
		return caller, err
	}

	err = fmt.Errorf("%w: %w", refusal.ErrRole, refusal.Bad("", "not_allowed", "role", rolesText(roles)))
	if caller.ByToken() {
		err = refusal.InField("authorization", err)
	}
	return caller, err
}

// AllowsFilter reports whether an authorized caller may have a library's filter. Like a replica, that has the
// fingerprint key, so it needs the right to subscribe, or the operator's consent.
func (g *Guard) AllowsFilter(s Sender, c *Caller) bool {
	if s.Zone == Apps || g.cfg.Sidecar {
		return g.cfg.AppFilter && (g.Open() || c.Has(Followers))
	}
	return c.Has(Followers)
}

func rolesText(roles []pki.Role) string {
	names := make([]string, len(roles))
	for i, r := range roles {
		names[i] = string(r)
	}
	return "one of the roles " + strings.Join(names, ", ")
}

// Identify authenticates a sender. A bearer token takes precedence over a certificate.
func (g *Guard) Identify(s Sender) (*Caller, error) {
	known := g.Credentials()
	switch {
	case known != nil && s.HasSecret:
		return g.identifyByToken(s, known)
	case !s.Certified():
		return nil, g.noCredential()
	}

	id, err := pki.PeerIdentity(*s.TLS)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", refusal.ErrNoCredential, err)
	}
	if !known.isFromClusterSecret(id) { // certificates of the cluster secret renew themselves, so they need no warning
		g.expiringCredentials.recordUse(id, s.TLS.PeerCertificates[0].NotAfter, g.cfg.Now())
	}
	c := known.Certificate(id)
	return &c, nil
}

// IdentifyAny is like Identify, but also accepts a sender without a credential. It then returns a caller that is named
// after the sender's IP address, and sets stranger.
func (g *Guard) IdentifyAny(s Sender) (c *Caller, stranger bool, err error) {
	if !s.Certified() && (!s.HasSecret || g.Credentials() == nil) {
		return Application(s.host()), true, nil
	}
	c, err = g.Identify(s)
	return c, false, err
}

// IsReader reports whether the sender has shown a credential that may read the status. It is for a public route, and so
// does not count a wrong token against the sender.
func (g *Guard) IsReader(s Sender) bool {
	if known := g.Credentials(); known != nil && s.HasSecret {
		c, ok := known.Token(s.Secret, g.cfg.Now())
		return ok && c.Has(Readers)
	}
	c, err := g.Identify(s)
	return err == nil && c.Has(Readers)
}

// FailuresPerMinute is the number of wrong tokens that one address may send in a minute.
const FailuresPerMinute = 10

// identifyByToken authenticates a bearer token. It gives the same error for wrong, expired and missing tokens, and a
// rate limit error after too many failures from one address. A valid token from that address is still accepted:
// innocent clients may share the address, and a token of 128 bits cannot be guessed even without a limit.
func (g *Guard) identifyByToken(s Sender, known *Credentials) (*Caller, error) {
	if s.TLS == nil && s.Zone != Apps && !bearer.Loopback(s.host()) {
		return nil, refusal.ErrPlaintext
	}
	if c, ok := known.Token(s.Secret, g.cfg.Now()); ok {
		g.expiringCredentials.recordUse(pki.Identity{Role: c.Role, Name: c.Name}, c.Expires, g.cfg.Now())
		return &c, nil
	}

	g.wrongTokens.Add(1)
	if _, ok := g.failureLimiter.Take(s.host(), FailuresPerMinute/60., FailuresPerMinute, 1, g.cfg.Now()); !ok {
		return nil, refusal.ErrFailures
	}
	return nil, g.noCredential()
}

// noCredential returns the error for a sender without a valid credential.
func (g *Guard) noCredential() error {
	if g.AcceptsNobody() {
		return refusal.ErrNoTokens
	}
	return refusal.ErrNoCredential
}

// LockedOut records that a caller at host was refused because its credential is not accepted.
func (g *Guard) LockedOut(host string) { g.recentRefusals.Add(host, g.cfg.Now()) }

// hangUpsPerSecond is how many calls of [Guard.HungUp] count in a second.
const hangUpsPerSecond = 4

// HungUp is LockedOut for a caller that has hung up on the node's certificate without saying why. Callers that time out
// just as the node answers look the same. They come in a burst when it has paused, so a burst counts only once.
func (g *Guard) HungUp(host string) {
	if _, ok := g.hangUpLimiter.Take(struct{}{}, hangUpsPerSecond, 1, 1, g.cfg.Now()); ok {
		g.LockedOut(host)
	}
}

// minRefusalsToReport is how many recent refusals it takes until Conditions reports them. A person who mistypes a token
// stays below it.
const minRefusalsToReport = 10

// Conditions adds the health condition [health.LockedOut] to l if credentials have been refused repeatedly in the last
// minutes. It is a [health.Source].
func (g *Guard) Conditions(l *health.List) {
	count, host := g.recentRefusals.Get(g.cfg.Now())
	l.AddIf(count >= minRefusalsToReport,
		health.LockedOut.New().About("", "%s (%d times, the last from %s)", health.LockedOut.Message, count, host))
}

// WrongTokens returns the number of bearer tokens that were rejected as unknown or expired.
func (g *Guard) WrongTokens() uint64 { return g.wrongTokens.Load() }

// Ended reports whether the caller's token has expired. The caller may be nil.
func (g *Guard) Ended(c *Caller) bool {
	return c != nil && !c.Expires.IsZero() && c.expired(g.cfg.Now()) // reads the clock only if necessary
}

// Trusted returns the set of open connections and long-running calls that are aborted if their credential is removed.
func (g *Guard) Trusted() *trust.Set { return g.cfg.Trusted }

// SetCredentials replaces the credentials for new requests. [trust.Set.Recheck] applies them to running calls.
func (g *Guard) SetCredentials(known *Credentials) {
	g.credentials.Store(known)
	g.expiringCredentials.reset() // a token may have been renewed
}

// CallContext returns a context that is canceled when caller's bearer token is removed from the credentials. Call done
// when the request is finished. caller may be nil.
func (g *Guard) CallContext(ctx context.Context, caller *Caller) (_ context.Context, done func()) {
	if caller == nil {
		return ctx, func() {}
	}
	return g.contextWhileTrusted(ctx, func() bool { return g.Credentials().Has(caller) })
}

// StreamContext is like CallContext, but the context is also canceled when the token expires or the caller's rights
// change. A stream is authorized only at its start, so it would otherwise keep its old rights.
func (g *Guard) StreamContext(ctx context.Context, caller *Caller) (_ context.Context, done func()) {
	stopTimer := func() {}
	if caller == nil {
		return ctx, stopTimer
	}

	if !caller.Expires.IsZero() {
		ctx, stopTimer = context.WithTimeoutCause(ctx, caller.Expires.Sub(g.cfg.Now()), refusal.ErrNoCredential)
	}
	ctx, end := g.contextWhileTrusted(ctx, func() bool { return g.Credentials().Still(caller, g.cfg.Now()) })
	return ctx, func() {
		end()
		stopTimer()
	}
}

// contextWhileTrusted returns a context that is canceled when trusted reports false, now or at a [trust.Set.Recheck].
func (g *Guard) contextWhileTrusted(ctx context.Context, trusted func() bool) (_ context.Context, done func()) {
	ctx, end := context.WithCancelCause(ctx)
	g.Trusted().Add(ctx, trusted, func() { end(refusal.ErrNoCredential) })
	return ctx, func() { end(nil) }
}

package api

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/credentials"
	"github.com/revokd/revokd/internal/redis"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Whoever may call these methods may also read and write with the commands of Redis.
const (
	redisRead  = revokdv1connect.RevocationServiceCheckProcedure
	redisWrite = revokdv1connect.RevocationServiceRevokeProcedure
)

// newRedis returns the front for clients of Redis. It has the rules of the API about addresses, TLS and credentials.
func (s *Server) newRedis() *redis.Server {
	return redis.New(redis.Config{
		Settings: s.cfg.Redis, Secret: s.node.Secret("redis values"), Open: s.openRedis, Drain: s.cfg.Drain, Now: time.Now, Logger: s.cfg.Logger.Named("redis"),
		Panicked: func(command string, p any) { s.panicked("redis "+command, p) },
		Clock:    func() (wall, guarded int64) { wall, _ = s.node.Wall(); return wall, s.node.Now() },
		Info: func() redis.Info {
			st := s.node.Status()
			return redis.Info{Node: st.Name, Version: s.cfg.Version, Ready: len(s.waitingFor()) == 0, Records: st.Table.Items, Uptime: int64(st.Uptime / time.Second)}
		},
	})
}

// ServeRedis answers clients of Redis on a listener, as long as [Server.Serve] answers others.
func (s *Server) ServeRedis(ctx context.Context, ln net.Listener) error {
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(s.cfg.Linger, stop) })()
	return s.redis.Serve(serving, newDoor(ln, s.cfg.Limits, s.metrics))
}

// openRedis returns the access of a new connection.
func (s *Server) openRedis(ctx context.Context, conn net.Conn) (net.Conn, redis.Client, error) {
	r := &http.Request{RemoteAddr: conn.RemoteAddr().String(), Header: http.Header{}}
	c := &redisClient{server: s, guest: conn.(*guest), request: r.WithContext(s.place(ctx, conn))}
	if s.cfg.TLS == nil {
		return c.guest.Conn, c, nil
	}
	secure := tls.Server(conn, s.cfg.TLS)
	ctx, cancel := context.WithTimeout(ctx, s.cfg.Limits.headers)
	defer cancel()
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	state := secure.ConnectionState()
	c.request.TLS = &state
	return secure, c, nil
}

// redisClient implements [redis.Client]. A request without a body stands for its connection, so that the same rules apply as for the API.
type redisClient struct {
	server  *Server
	guest   *guest
	request *http.Request
	rights  [2]redisRight       // to read and to write
	caller  *credentials.Caller // nil if callers need no credential

	policy *revocation.Policy // for which ids was made
	ids    []revocation.Claims
	at     int64 // time in ids
	check  revocation.Pending

	single    single // the revocation that is under way
	onRevoked func(*node.Receipt, error)
}

// redisRight is the answer to whether a client may send certain commands.
type redisRight struct {
	known bool
	set   *credentials.Set // by which it was found
	until time.Time        // zero: the credential does not end
	err   error
}

// Known implements [redis.Client].
func (c *redisClient) Known() bool {
	return c.server.open() && placeOf(c.request) != outside || c.request.TLS != nil && len(c.request.TLS.VerifiedChains) > 0
}

// Login implements [redis.Client].
func (c *redisClient) Login(text string) error {
	if c.server.credentials.Load() == nil {
		return &redis.Refusal{Kind: redis.KindOpen, Text: "this node has no credentials"}
	}
	before := c.request.Header
	c.request.Header, c.rights = http.Header{"Authorization": {"Bearer " + text}}, [2]redisRight{}
	if err := c.Allow(false); err != nil {
		c.request.Header, c.rights = before, [2]redisRight{}
		return err
	}
	return nil
}

// Logout implements [redis.Client].
func (c *redisClient) Logout() { c.request.Header, c.rights = http.Header{}, [2]redisRight{} }

// Allow implements [redis.Client].
func (c *redisClient) Allow(write bool) error {
	right := &c.rights[0]
	if write {
		right = &c.rights[1]
	}
	s := c.server
	if set := s.credentials.Load(); !right.known || right.set != set || !right.until.IsZero() && !s.cfg.Now().Before(right.until) {
		*right = redisRight{known: true, set: set}
		path := redisRead
		if write {
			path = redisWrite
		}
		c.request.URL = &url.URL{Path: path}
		r, err := s.authorize(c.request)
		if err != nil {
			s.stranger(r, err)
			right.err = s.redisRefusal(err, path)
		} else {
			if c.caller, _ = Caller(r.Context()); c.caller != nil {
				right.until = c.caller.Expires
			}
			c.policy = nil // the caller decides what an id means
			know(c.guest)
		}
	}
	return right.err
}

// prepare makes the claims for checks of ids: a token of each issuer that an id may belong to.
func (c *redisClient) prepare() error {
	policy := c.server.node.Policy()
	if c.policy == policy {
		return nil
	}
	issuers, err := c.issuers(policy)
	if err != nil {
		return err
	}
	c.ids, c.at = make([]revocation.Claims, len(issuers)), 0
	for i, iss := range issuers {
		if err := c.ids[i].Set("iss", iss); err != nil {
			return err
		}
	}
	c.policy = policy
	return nil
}

// maxRedisIssuers is how many issuers an id may belong to.
const maxRedisIssuers = 16

// issuers returns whose tokens an id can mean. A missing value stands for all tokens, if they belong together and their issuers are not known.
func (c *redisClient) issuers(policy *revocation.Policy) ([]revocation.Value, error) {
	if iss, ok := grantedIssuer(c.caller); ok {
		return []revocation.Value{iss}, nil
	}
	names := c.server.issuers()
	many := len(names) > maxRedisIssuers || slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "*") })
	switch {
	case len(names) == 0, many && policy.Together:
		return []revocation.Value{{}}, nil
	case many:
		return nil, &because{errAnyIssuer, "use a credential whose grants name one iss, or whole tokens"}
	}
	values := make([]revocation.Value, len(names))
	for i, name := range names {
		values[i] = revocation.String(name)
	}
	return values, nil
}

// grantedIssuer returns the issuer that all grants of a caller name.
func grantedIssuer(caller *credentials.Caller) (iss revocation.Value, ok bool) {
	if caller == nil {
		return iss, false
	}
	for i, grant := range caller.Grants {
		v, named := grant.Get("iss")
		if !named || i > 0 && v != iss {
			return revocation.Value{}, false
		}
		iss, ok = v, true
	}
	return iss, ok
}

// isPlain recognises ids that revocation.Clean does not change. Most are.
func isPlain(id string) bool {
	for _, c := range []byte(id) {
		if (c|0x20 < 'a' || 'z' < c|0x20) && (c < '0' || '9' < c) && c != '-' && c != '_' {
			return false
		}
	}
	return len(id) <= revocation.MaxValueBytes
}

// CheckID implements [redis.Client].
func (c *redisClient) CheckID(jti string) (v revocation.Verdict, err error) {
	if !isPlain(jti) {
		jti, err = revocation.Clean("jti", jti) // as when it is revoked
	}
	if err == nil {
		err = c.prepare()
	}
	if err != nil {
		return v, c.server.redisRefusal(err, redisRead)
	}
	now := c.server.node.Now()
	for i := range c.ids {
		if c.at != now {
			judgeable(&c.ids[i], now, now)
		}
		if err = c.ids[i].Set("jti", revocation.String(jti)); err != nil {
			return v, c.server.redisRefusal(err, redisRead)
		}
	}
	c.at = now
	v = c.judge(c.ids)
	c.server.metrics.checked(v)
	return v, nil
}

// CheckPast implements [redis.Client].
func (c *redisClient) CheckPast(now int64) revocation.Verdict {
	for i := range c.ids {
		_, steps := c.server.node.Explain(&c.ids[i])
		for _, s := range steps {
			if s.Result == "revokes" && slices.Contains(s.Shape.Names, "jti") && int64(s.Found.ExpiresAt)*1000 > now {
				return revocation.Verdict{Status: revocation.Revoked, Rule: *s.Found}
			}
		}
		_ = c.ids[i].Set("jti", revocation.Value{}) // CheckID has set this claim before
	}
	return c.judge(c.ids) // without the id, what is left are revocations of an issuer and the age of the view
}

// judgeable adds the times without which a token is Unknown.
func judgeable(c *revocation.Claims, issued, now int64) {
	c.SetIssuedAt(issued)
	c.SetExpiresAt(now + restOfLife)
}

const restOfLife = 1000 // milliseconds

// judge judges a token by the claims that it has with each issuer. They are not those of a real token, so the node must not learn from them.
func (c *redisClient) judge(claims []revocation.Claims) (v revocation.Verdict) {
	for i := range claims {
		c.server.node.Begin(&claims[i], &c.check)
		next := c.server.node.End(&c.check)
		switch {
		case next.Status == revocation.Revoked && !slices.Equal(next.Rule.Shape.Names, []string{"iss"}):
			return next
		case i == 0 || next.Status == revocation.Unknown:
			v = next
		case next.Status != v.Status && v.Status != revocation.Unknown: // all tokens of one of the issuers are revoked
			v = revocation.Verdict{Cause: revocation.CauseClaim}
		}
	}
	return v
}

// CheckToken implements [redis.Client].
func (c *redisClient) CheckToken(ctx context.Context, raw string) (v revocation.Verdict, err error) {
	s := c.server
	t, err := s.genuine(ctx, raw)
	if err != nil {
		refusal := s.redisRefusal(err, redisRead)
		if !refusal.Again && !errors.Is(err, token.ErrExpired) && s.heard.lines.Allow() {
			s.log.Warn("a client of Redis asks about a token that is not genuine", "kind", refusal.Kind, "reason", refusal.Text)
		}
		return v, refusal
	}
	v = s.node.Check(t.Claims)
	s.metrics.checked(v)
	if v.Status == revocation.Unknown {
		return v, redis.Unjudged(v.Cause, s.node.Policy().Hint(t.Claims, v.Cause))
	}
	return v, nil
}

// CheckClaims implements [redis.Client].
func (c *redisClient) CheckClaims(subject redis.Subject) (v revocation.Verdict, err error) {
	claims, err := c.claims(subject)
	if err != nil {
		return v, c.server.redisRefusal(err, redisRead)
	}
	if subject.Issued != 0 {
		if claims = c.unexpired(claims); len(claims) == 0 {
			return v, c.server.redisRefusal(errOldTokens, redisRead)
		}
	}
	v = c.judge(claims)
	c.server.metrics.checked(v)
	return v, nil
}

// errOldTokens: a question is about tokens that are so old that all have expired.
var errOldTokens = &because{token.ErrExpired, "those of its issuer live no longer, by max_token_lifetime or --token-lifetime"}

// unexpired returns the claims of those issuers whose tokens live long enough.
func (c *redisClient) unexpired(claims []revocation.Claims) []revocation.Claims {
	policy, now := c.server.node.Policy(), c.server.node.Now()
	return slices.DeleteFunc(claims, func(c revocation.Claims) bool {
		issued, known := policy.IssuedAt(&c)
		return known && now+restOfLife-issued > policy.Settings(c.Issuer()).MaxTokenLifetime.Milliseconds()
	})
}

// claims returns the claims of the tokens that belong to a subject, for each issuer.
func (c *redisClient) claims(subject redis.Subject) ([]revocation.Claims, error) {
	policy, now := c.server.node.Policy(), c.server.node.Now()
	issuers := []revocation.Value{{}}
	if subject.Issuer != nil {
		name, err := revocation.CleanClaim("iss", *subject.Issuer)
		if err != nil {
			return nil, err
		}
		name, _ = policy.KnownIssuer(name)
		issuers[0] = revocation.String(name)
	} else {
		var err error
		if issuers, err = c.issuers(policy); err != nil {
			return nil, err
		}
	}
	jti := subject.JTI
	if jti != "" {
		var err error
		if jti, err = revocation.Clean("jti", jti); err != nil { // as when it is revoked
			return nil, err
		}
	}
	issued := now
	if subject.Issued != 0 {
		issued = subject.Issued
	}
	list := make([]revocation.Claims, len(issuers))
	for i, iss := range issuers {
		claims := &list[i]
		judgeable(claims, issued, now)
		who := revocation.Who{Issuer: iss}
		for _, part := range []struct {
			name, text string
			to         *revocation.Value
		}{{"user", subject.User, &who.User}, {"session", subject.Session, &who.Session}, {"client", subject.Client, &who.Client}, {"tenant", subject.Tenant, &who.Tenant}} {
			if part.text == "" {
				continue
			}
			id, err := revocation.Clean(part.name, part.text)
			if err != nil {
				return nil, err
			}
			*part.to = revocation.String(id)
		}
		if err := errors.Join(claims.Set("iss", iss), claims.Set("jti", revocation.String(jti))); err != nil {
			return nil, err
		}
		if subject.JTI != "" && subject.User+subject.Session+subject.Client+subject.Tenant == "" {
			continue
		}
		place, err := policy.Find(who)
		if err != nil {
			return nil, err
		}
		for _, match := range append(place.Also, place.Match) {
			for _, name := range match.Names() {
				value, _ := match.Get(name)
				if err := claims.Set(name, value); err != nil {
					return nil, err
				}
			}
		}
	}
	return list, nil
}

// Holds implements [redis.Client].
func (c *redisClient) Holds(ctx context.Context, after string) bool {
	return c.server.node.Holds(ctx, []string{after})
}

// Revoke implements [redis.Client].
func (c *redisClient) Revoke(ctx context.Context, list []redis.Revocation) (results []node.Result, receipt node.Receipt, err error) {
	if len(list) == 1 && list[0].OnlyID() {
		return c.revokeID(ctx, &list[0])
	}
	for some := range slices.Chunk(list, node.MaxBatch) {
		w, err := c.write(ctx, some)
		if err != nil {
			return nil, receipt, c.server.redisRefusal(err, redisWrite)
		}
		for _, r := range w.results {
			if r.Err != nil {
				r.Err = c.server.redisRefusal(r.Err, redisWrite)
			}
			results = append(results, r)
		}
		receipt = w.receipt
	}
	return results, receipt, nil
}

// RevokeID implements [redis.Client].
func (c *redisClient) RevokeID(ctx context.Context, jti string, until int64, done func(*node.Receipt, error)) {
	w := &c.single
	if w.done == nil {
		w.done = c.revoked
	}
	w.jti, w.until, w.from, w.caller, c.onRevoked = jti, until, c.request.RemoteAddr, c.caller, done
	c.server.together.revoke(ctx, w)
}

// revoked reports the result of RevokeID.
func (c *redisClient) revoked() {
	err := c.single.result.Err
	if err != nil {
		err = c.server.redisRefusal(err, redisWrite)
	}
	c.onRevoked(&c.single.receipt, err)
}

// revokeID is RevokeID for a caller that waits.
func (c *redisClient) revokeID(ctx context.Context, r *redis.Revocation) ([]node.Result, node.Receipt, error) {
	done := make(chan error, 1)
	c.RevokeID(ctx, r.JTI, r.Until, func(_ *node.Receipt, err error) { done <- err })
	if err := <-done; err != nil {
		return nil, c.single.receipt, err
	}
	return []node.Result{c.single.result}, c.single.receipt, nil
}

// write carries out revocations and records them before the client is answered.
func (c *redisClient) write(ctx context.Context, list []redis.Revocation) (*wrote, error) {
	s := c.server
	if err := s.auditor.ready(); err != nil {
		return nil, err
	}
	made := &call{from: c.request.RemoteAddr, stream: len(list) > 1}
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, callKey{}, made), s.cfg.Limits.Deadline)
	defer cancel()
	if c.caller != nil {
		ctx = context.WithValue(ctx, callerKey{}, c.caller)
	}
	items := make([]*revokdv1.RevokeRequest, len(list))
	for i := range list {
		items[i] = redisRequest(&list[i])
	}
	told := slices.ContainsFunc(list, func(r redis.Revocation) bool { return r.Told })
	_, _, err := s.writeItems(ctx, items, node.WriteOptions{NoAfter: !told})
	t := s.trail(ctx, redisWrite, newRequestID(), made.from)
	t.base.Method = "redis"
	if failed := t.items(ctx, items, 0, made.wrote, err); err == nil {
		err = failed
	}
	return made.wrote, err
}

// redisRequest returns a revocation as a message of the API.
func redisRequest(r *redis.Revocation) *revokdv1.RevokeRequest {
	m := &revokdv1.RevokeRequest{Reason: revokdv1.Reason(r.Reason)}
	if r.Until != 0 {
		m.ExpiresAt = timestamppb.New(time.UnixMilli(r.Until))
	}
	match := &revokdv1.Match{Claims: map[string]string{}}
	if r.JTI != "" {
		match.Claims["jti"] = r.JTI
	}
	switch {
	case r.JWT != "":
		m.Target = &revokdv1.RevokeRequest_Token{Token: r.JWT}
		m.Scope = map[redis.Scope]revokdv1.Scope{redis.ScopeSession: revokdv1.Scope_SCOPE_SESSION, redis.ScopeUser: revokdv1.Scope_SCOPE_SUBJECT}[r.Scope]
	case r.User+r.Session+r.Client+r.Tenant != "":
		who := &revokdv1.Who{User: r.User, Session: r.Session, Client: r.Client, Tenant: r.Tenant, Issuer: r.Issuer}
		if r.JTI != "" {
			who.Match = match
		}
		m.Target = &revokdv1.RevokeRequest_Who{Who: who}
	default:
		if r.Issuer != nil {
			match.Claims["iss"] = *r.Issuer
		}
		m.Target = &revokdv1.RevokeRequest_Match{Match: match}
	}
	return m
}

// redisRefusal converts an error for a client of Redis, and counts it.
func (s *Server) redisRefusal(err error, method string) *redis.Refusal {
	o, _, known := outcomeOf(err)
	s.metrics.refused(o.kind, method)
	if !known {
		s.unexpected(err, method)
	}
	text := o.message
	if !strings.Contains(text, o.limit) {
		text += ": " + o.limit
	}
	again := o.retry > 0 || o.code == connect.CodeDeadlineExceeded || o.code == connect.CodeCanceled || o.code == connect.CodeInternal
	return &redis.Refusal{Kind: o.kind, Text: text, Again: again}
}

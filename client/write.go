package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Match names zero to four claims with their values, which are of any string, integer or bool type. An empty Match
// matches every token.
type Match map[string]any

// Ack says which voters must hold a write durably before the call returns.
type Ack uint8

// The levels. AckDefault means a majority in a cluster of three or more voters, else the node that takes the write.
const (
	AckDefault Ack = iota
	AckLocal
	AckQuorum
	AckAll
)

// Option changes a write.
type Option func(*writeOptions)

// writeOptions collects what the options of one call have set.
type writeOptions struct {
	reason         string
	comment        string
	ack            Ack
	ackTimeout     time.Duration
	issuedBefore   time.Time
	expiresAt      time.Time
	idempotencyKey string
	confirm        func(Confirmation) bool
	refreshToken   string
	keeps          []*revokdv1.Keep
	grace          *durationpb.Duration
}

// Because gives the reason by a constant, such as [revocation.ReasonPasswordChanged].
func Because(reason revocation.Reason) Option { return Reason(reason.String()) }

// Reason gives the reason by its name: one of [revocation.Reasons], such as "logout". With an unknown name,
// [Client.Logout] and its variants succeed with a note, and other calls fail.
//
// Deprecated: Use [Because], whose argument the compiler checks. [revocation.ParseReason] converts a name.
func Reason(name string) Option { return func(w *writeOptions) { w.reason = name } }

// Comment adds free text to the node's audit log, at most 256 bytes.
func Comment(text string) Option { return func(w *writeOptions) { w.comment = text } }

// Acknowledged sets the [Ack] level of a write and the timeout for reaching it. A limit of 0 is the node's default.
func Acknowledged(level Ack, limit time.Duration) Option {
	return func(w *writeOptions) { w.ack, w.ackTimeout = level, limit }
}

// IssuedBefore sets the cutoff: tokens issued before it are revoked.
func IssuedBefore(t time.Time) Option { return func(w *writeOptions) { w.issuedBefore = t } }

// ExpiresAt sets the time when the node may evict the revocation.
func ExpiresAt(t time.Time) Option { return func(w *writeOptions) { w.expiresAt = t } }

// IdempotencyKey makes several calls count as one, if they have the same key and reach the same node within ten
// minutes. They then share the cutoff of the first one, so tokens issued in between stay valid. By default a call has
// no key.
func IdempotencyKey(key string) Option { return func(w *writeOptions) { w.idempotencyKey = key } }

// Confirm lets a call revoke every token, every token of an issuer, or the tokens of later logins too. The node first
// describes the effect, and carries out the call if ask returns true. Without Confirm such a call fails with
// [ErrRefused] and the code FailedPrecondition, and nothing is revoked. ask is not called after the call has returned.
func Confirm(ask func(Confirmation) bool) Option { return func(w *writeOptions) { w.confirm = ask } }

// Confirmation describes the effect of a call that would revoke a large number of tokens.
type Confirmation struct {
	Effect  string   // a description for people
	Issuers []string // the issuers concerned, as far as the node knows them
	Held    int      // number of revocations that the node holds, of all kinds
}

// callWithConfirmation runs call. If the node demands a confirmation and the Confirm callback agrees, it runs call
// again with the node's confirmation code in o.
func (w *writeOptions) callWithConfirmation(o *revokdv1.WriteOptions, call func() (Receipt, error)) (Receipt, error) {
	r, err := call()
	if w.confirm == nil {
		return r, err
	}
	asked := wire.Detail[revokdv1.Confirmation](err)
	if asked == nil {
		return r, err
	}

	question := Confirmation{Effect: asked.GetEffect(), Issuers: asked.GetIssuers(), Held: int(asked.GetLiveRecords())}
	agreed := w.confirm(question)
	if !agreed {
		return r, err
	}
	o.Confirmation = asked.GetCode()
	return call()
}

// Receipt describes the result of a write and lists the nodes that hold it.
type Receipt struct {
	Outcome string // revoked, covered, already_expired, unblocked
	Durable bool   // whether it is fsynced on the node that took it
	Ack     Ack    // the level that was reached
	// Confirmed and Unconfirmed are names of nodes.
	Confirmed, Unconfirmed []string
	// UsableAfter is the cutoff rounded up to a whole second: tokens issued from then on are accepted again. It is zero
	// without a cutoff. It is also zero if the node expects to refuse new tokens too, and Notes then say why.
	UsableAfter time.Time
	// Notes are advice and warnings from the node, for example that no known token has the named claim.
	Notes []Note
	// After is the consistency token for [WithAfter], and for the header [HeaderAfter] of calls to other services.
	// Checks that get it do not miss this write. It is empty if nothing was written, or if the call was already covered
	// by revocations from more than 64 origins (runs of a node process).
	After string

	positions []*revokdv1.Position // the write's records, as the last record number of each origin
}

// Note is advice or a warning; docs/api/refusals.md lists the kinds.
type Note struct{ Kind, Message string }

// RevokeToken is for revoking one signed token, such as a leaked one, without ending its session as [Client.Logout]
// would. The node verifies the token first.
func (c *Client) RevokeToken(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: token}}, o)
}

// RevokeSession is for revoking a signed token's session and nothing else. It fails if the token names no session,
// where [Client.Logout] would revoke the token.
func (c *Client) RevokeSession(ctx context.Context, token string, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Token{Token: token}, Scope: revokdv1.Scope_SCOPE_SESSION,
	}, o)
}

// RevokeSubject revokes the tokens of a subject that were issued before now, or before [IssuedBefore].
//
// Deprecated: Use [Client.LogoutUser], or [Client.RevokeWho] for a cutoff of your own. They also find users whose id is
// not in sub.
func (c *Client) RevokeSubject(ctx context.Context, issuer, subject string, o ...Option) (Receipt, error) {
	return c.Revoke(ctx, Match{"iss": issuer, "sub": subject}, o...)
}

// LogoutOthers logs the subject of a signed token out on all other devices. It exempts the token's session, or the
// token alone if it names no session.
//
// Deprecated: Use [Client.LogoutOtherDevices], which finds the user itself.
func (c *Client) LogoutOthers(ctx context.Context, issuer, subject, keepToken string, o ...Option) (Receipt, error) {
	m, err := Match{"iss": issuer, "sub": subject}.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.revoke(ctx, &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: m},
		Keep:   &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: keepToken}},
	}, o)
}

// Revoke is for tokens that you know only by claims, such as a jti, a role or a signing key: it revokes those that have
// the claims of m. If m names a token, a session or a signing key, that is denied for good. Otherwise the tokens issued
// before now are revoked.
func (c *Client) Revoke(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}}, o)
}

// RevokeBelow is for applications that number their tokens instead of dating them. It revokes the tokens that have the
// claims of m and whose integer claim, such as a token version, is missing or less than value.
func (c *Client) RevokeBelow(ctx context.Context, m Match, claim string, value int64, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.revoke(ctx, &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: match}, Below: &revokdv1.Below{Claim: claim, Value: value},
	}, o)
}

// Block is for blocking by claims that a [Who] cannot name; otherwise use [Client.BlockWho]. It denies every token that
// has the claims of m, whenever it was issued, until [Client.Unblock] or [ExpiresAt].
func (c *Client) Block(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.block(ctx, &revokdv1.BlockRequest{Match: match}, o)
}

// Unblock lifts a block of [Client.Block]. Other revocations stay.
func (c *Client) Unblock(ctx context.Context, m Match, o ...Option) (Receipt, error) {
	match, err := m.proto()
	if err != nil {
		return Receipt{}, err
	}
	return c.unblock(ctx, &revokdv1.UnblockRequest{Match: match}, o)
}

// revoke completes req from the options and carries it out, in a batch with concurrent revocations if possible.
func (c *Client) revoke(ctx context.Context, req *revokdv1.RevokeRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.IssuedBefore = timestampOrNil(w.issuedBefore)
	req.ExpiresAt = timestampOrNil(w.expiresAt)
	req.Keeps = w.keeps

	return w.callWithConfirmation(opts, func() (Receipt, error) {
		return detach(ctx, c, req, func(ctx context.Context, req *revokdv1.RevokeRequest) (Receipt, error) {
			alone := func() (Receipt, error) {
				req.Options = opts // an item of a batch has none
				return c.sendWrite(ctx, func(ctx context.Context, addr string) (*writeResponse, error) {
					return c.service(addr).Revoke(ctx, connect.NewRequest(req))
				})
			}
			if opts.Confirmation != "" || !c.mayCoalesce(ctx, &w) {
				return alone()
			}
			return c.coalesce(ctx, req, w.ack, alone)
		})
	})
}

func timestampOrNil(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// applyOptions converts options to the message that is sent. It adds no idempotency key: a node would answer a retry
// with the cutoff of the first attempt, and a token that was renewed in between would stay valid.
func applyOptions(list []Option) (w writeOptions, o *revokdv1.WriteOptions) {
	for _, apply := range list {
		apply(&w)
	}
	// The key is copied, because the write may outlive its caller.
	o = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel(w.ack), IdempotencyKey: strings.Clone(w.idempotencyKey)}
	if w.ackTimeout > 0 {
		o.AckTimeout = durationpb.New(w.ackTimeout)
	}
	return w, o
}

// parseOptions is applyOptions for calls other than logouts. It also validates the reason.
func parseOptions(list []Option) (w writeOptions, o *revokdv1.WriteOptions, reason revokdv1.Reason, err error) {
	w, o = applyOptions(list)
	if w.refreshToken != "" {
		return w, nil, 0, fmt.Errorf("%w: RefreshToken is only for Logout and its variants", ErrConfig)
	}
	if w.reason != "" {
		if reason, err = reasonOf(w.reason); err != nil {
			return w, nil, 0, err
		}
	}
	return w, o, reason, nil
}

type writeResponse = connect.Response[revokdv1.RevokeResponse]

// sendWrite carries out a write on the current node, or on another one if that fails. It waits until this replica holds
// the result.
func (c *Client) sendWrite(
	ctx context.Context, call func(context.Context, string) (*writeResponse, error),
) (Receipt, error) {
	o := callNodes(ctx, c, writeRetries, func(ctx context.Context, addr string, _ func()) (*writeResponse, error) {
		return call(ctx, addr)
	})
	return c.finishWrite(ctx, o)
}

// finishWrite returns the receipt for the outcome of a write, once this replica holds the write.
func (c *Client) finishWrite(ctx context.Context, o outcome[*writeResponse]) (Receipt, error) {
	if o.err != nil {
		if r, ok := receiptIn(o.err); ok {
			return r, errors.Join(notConfirmed(r), c.awaitWrite(ctx, r, o.addr))
		}
		return Receipt{}, o.err
	}
	r := c.receiptFor(o.value.Msg, o.hedged, o.took)
	return r, c.awaitWrite(ctx, r, o.addr)
}

// receiptFor converts a node's answer to a successful write. hedged and took are those of its [outcome].
func (c *Client) receiptFor(m *revokdv1.RevokeResponse, hedged bool, took time.Duration) Receipt {
	r := receiptOf(m.GetReceipt())
	r.Outcome = outcomeOf(m.GetOutcome())
	if u := m.GetUsableAfter(); u != nil {
		r.UsableAfter = u.AsTime()
		if hedged {
			r.UsableAfter = r.UsableAfter.Add(laterCutoff(took))
		}
	}
	for _, n := range m.GetNotes() {
		r.Notes = append(r.Notes, Note{n.GetKind(), n.GetMessage()})
		if (revocation.Note{Kind: n.GetKind()}).Void() {
			c.log.Warn("the write is stored, but matches no token", "note", n.GetKind(), "cause", n.GetMessage())
		} else if (revocation.Note{Kind: n.GetKind()}).MayMiss() {
			c.logMiss(n)
		}
	}
	return r
}

// logMiss logs a note that a write may miss tokens, because few handlers read the receipt. It logs each kind of note at
// most once a minute.
func (c *Client) logMiss(n *revokdv1.Note) {
	minute := c.cfg.clock.Mono() / time.Minute
	last, _ := c.missLogged.Swap(n.GetKind(), minute)
	if last != minute {
		c.cfg.adviceLog.Named("revokd").Warn("a write may miss tokens", "note", n.GetKind(), "cause", n.GetMessage())
	}
}

// notConfirmed returns the error for a write that too few nodes have confirmed.
func notConfirmed(r Receipt) error {
	return fmt.Errorf("%w: %d have confirmed it, %d have not", ErrNotConfirmed, len(r.Confirmed), len(r.Unconfirmed))
}

const (
	// awaitTimeout limits the wait for a write to reach this replica.
	awaitTimeout = 5 * time.Second
	// switchDelay is how long the current node has to deliver a write that another node took.
	switchDelay = 250 * time.Millisecond
	// minSessionTime is the least time that the client gives a session before it reconnects to a load balancer in
	// search of a write.
	minSessionTime = 50 * time.Millisecond
)

// awaitWrite waits until this replica holds a write, so that the next check sees it. If the current node does not
// deliver the write in time, the client switches to the node that took it, at addr.
func (c *Client) awaitWrite(ctx context.Context, r Receipt, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()

	holds := func() bool {
		return !slices.ContainsFunc(r.positions, func(p *revokdv1.Position) bool {
			return !c.core.ReachedOrigin(replication.OriginID(p.GetOrigin()), p.GetNumber())
		})
	}

	// Wait in steps. After each step without the write, consider a switch to another node.
	delay := c.timeShare(ctx, switchDelay, 4) // how long a node gets to deliver the write
	for switched, stepTime := false, delay; ; {
		step, cancel := context.WithTimeout(ctx, max(stepTime, time.Millisecond))
		err := c.wait(step, holds)
		cancel()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil || errors.Is(err, ErrClosed) {
			return fmt.Errorf("the write is done, but this replica does not have it yet: %w", err)
		}

		c.mu.Lock()
		attempt := c.attempt
		mono := c.cfg.clock.Mono()
		// Switch a second time only if there is no session: the attempt may be waiting for a silent address.
		maySwitch := !switched || c.stream == nil
		// The only address may be a load balancer. A silent session is then with another node than the write was.
		silent := c.nodes.count == 1 && c.ready.Load() && (c.stream == nil || mono-c.stream.lastHeard >= delay)

		switch {
		case c.mayBeBalanced() && attempt != nil && c.nodeLacks(r):
			// The balancer may pick this node again and again, so try often.
			stepTime = minSessionTime
			if mono-attempt.began >= minSessionTime {
				c.switchTo(addr)
			}
		// Keep an attempt that is younger than delay, or writes on different nodes would keep forcing switches.
		case attempt == nil && maySwitch ||
			attempt != nil && mono-attempt.began >= delay && (silent || maySwitch && attempt.addr != addr):
			switched = true
			delay = 2 * delay // a distant node must get the time for its handshake
			stepTime = delay
			c.switchTo(addr)
		}
		c.mu.Unlock()
	}
}

// nodeLacks reports whether the current node has not confirmed a write, and has nothing more to deliver; mu is held.
func (c *Client) nodeLacks(r Receipt) bool {
	return slices.ContainsFunc(c.core.Peers(), func(p replication.PeerStats) bool {
		return p.Timed && p.Ahead == 0 && !slices.Contains(r.Confirmed, p.Name)
	})
}

// receiptOf converts a node's receipt. The fields that differ between the items of a batch are left empty.
func receiptOf(m *revokdv1.Receipt) Receipt {
	return Receipt{
		Durable: m.GetDurability() == revokdv1.Durability_DURABILITY_DISK, Ack: Ack(m.GetAck()),
		After: m.GetAfter(), positions: m.GetPositions(),
		Confirmed: slices.Clone(m.GetConfirmed()), Unconfirmed: slices.Clone(m.GetUnconfirmed()), // a batch shares m
	}
}

// receiptIn returns the receipt inside an error for a write that too few nodes confirmed.
func receiptIn(err error) (Receipt, bool) {
	m := wire.Detail[revokdv1.Receipt](err)
	if m == nil {
		return Receipt{}, false
	}
	r := receiptOf(m)
	r.Outcome = "revoked"
	return r, true
}

// outcomeOf returns the name of an outcome for [Receipt.Outcome], or "" if it has none.
func outcomeOf(o revokdv1.Outcome) string {
	switch o {
	case revokdv1.Outcome_OUTCOME_REVOKED:
		return "revoked"
	case revokdv1.Outcome_OUTCOME_COVERED:
		return "covered"
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		return "already_expired"
	case revokdv1.Outcome_OUTCOME_UNBLOCKED:
		return "unblocked"
	}
	return ""
}

// reasonOf converts one of the names in [revocation.Reasons].
func reasonOf(name string) (revokdv1.Reason, error) {
	for number, n := range revocation.Reasons() {
		if n == name {
			return revokdv1.Reason(number), nil
		}
	}
	return 0, fmt.Errorf("%w: reason: must be one of revocation.Reasons", ErrConfig)
}

// proto converts the match to the message that is sent. It fails for a value of an unsupported type.
func (m Match) proto() (*revokdv1.Match, error) {
	out := &revokdv1.Match{Claims: map[string]string{}, Integers: map[string]int64{}, Booleans: map[string]bool{}}
	for name, value := range m {
		plain, err := scalar(value)
		if err != nil {
			return nil, err
		}
		switch v := plain.(type) {
		case string:
			out.Claims[name] = v
		case int64:
			out.Integers[name] = v
		case bool:
			out.Booleans[name] = v
		}
	}
	return out, nil
}

// Who names the owner of tokens by role: user, session, client or tenant. The node knows which claim holds each role.
// The user, for example, is in sub for most tokens, and in user_id, id or email for others. A token must match all
// fields that are not empty. [User] and [ID] convert ids that are integers.
type Who struct {
	// Issuer of the tokens. [NoIssuer] stands for tokens without iss. Empty means the only issuer that the node knows,
	// or all issuers if the node treats them as one.
	Issuer                        string
	User, Session, Client, Tenant string
}

// NoIssuer is the issuer of tokens without iss.
const NoIssuer = "\x00"

func (w Who) proto() *revokdv1.Who {
	m := &revokdv1.Who{User: w.User, Session: w.Session, Client: w.Client, Tenant: w.Tenant}
	if w.Issuer != "" {
		issuer := w.Issuer
		if issuer == NoIssuer {
			issuer = ""
		}
		m.Issuer = &issuer
	}
	return m
}

// Keep exempts the sessions of signed tokens from a logout, or the tokens themselves if they name no session: "log out
// all other devices". If the refresh token is a JWT, pass it too.
func Keep(tokens ...string) Option {
	return func(w *writeOptions) {
		for _, token := range tokens {
			w.keeps = append(w.keeps, &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: token}})
		}
	}
}

// RevokeWho is for revoking a client, a tenant or a session by its id, or a user up to a time of your choice. It
// revokes all their tokens that were issued before now, or before [IssuedBefore]. If Who names a session, the session
// is revoked for good. To log a user out, prefer [Client.LogoutUser].
func (c *Client) RevokeWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.revoke(ctx, &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: who.proto()}}, o)
}

// BlockWho denies every token of a user, such as one that was suspended or deleted, whenever it was issued, until
// [Client.UnblockWho] or [ExpiresAt].
func (c *Client) BlockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.block(ctx, &revokdv1.BlockRequest{Who: who.proto()}, o)
}

// UnblockWho lifts a block of [Client.BlockWho].
func (c *Client) UnblockWho(ctx context.Context, who Who, o ...Option) (Receipt, error) {
	return c.unblock(ctx, &revokdv1.UnblockRequest{Who: who.proto()}, o)
}

// block completes req from the options and carries it out. Like a revocation, it may outlive ctx.
func (c *Client) block(ctx context.Context, req *revokdv1.BlockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.Options = opts
	req.ExpiresAt = timestampOrNil(w.expiresAt)

	return w.callWithConfirmation(opts, func() (Receipt, error) {
		return detach(ctx, c, req, func(ctx context.Context, req *revokdv1.BlockRequest) (Receipt, error) {
			return c.sendWrite(ctx, func(ctx context.Context, addr string) (*writeResponse, error) {
				return c.service(addr).Block(ctx, connect.NewRequest(req))
			})
		})
	})
}

// unblock completes req from the options and carries it out. Unlike a block, it ends with ctx.
func (c *Client) unblock(ctx context.Context, req *revokdv1.UnblockRequest, o []Option) (Receipt, error) {
	w, opts, reason, err := parseOptions(o)
	if err != nil {
		return Receipt{}, err
	}

	req.Reason = reason
	req.Comment = w.comment
	req.Options = opts

	c.detached.awaitBlocks(ctx) // a block whose caller has left must not overtake its unblock
	return c.sendWrite(ctx, func(ctx context.Context, addr string) (*writeResponse, error) {
		// Ping the node first. A frozen node would carry out the unblock when it resumes, and might lift a later block.
		if _, err := c.clusterService(addr).Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{})); err != nil {
			return nil, err
		}
		return c.service(addr).Unblock(ctx, connect.NewRequest(req))
	})
}

package revokdauth

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/token"
)

// The errors of this package. Errors may also match those of packages client and token.
var (
	// ErrConfig: the configuration cannot be used.
	ErrConfig = errors.New("revokdauth: invalid configuration")
	// ErrNoToken: the token is empty, or the context is not that of an accepted request. Answer 401.
	ErrNoToken = errors.New("revokdauth: there is no token")
	// ErrInvalidToken: the token is malformed, expired, wrongly signed, or not of the kind that Config asks for.
	// Answer 401.
	ErrInvalidToken = errors.New("revokdauth: the token is not valid")
)

// Verifier verifies tokens and checks that they are not revoked. The zero Verifier is not usable.
type Verifier struct {
	client        *client.Client
	host          *replica.Replica  // that of client
	freshness     view.CheckOptions // how up to date the replica must be to accept a token
	tokenVerifier *token.Verifier   // verifies signatures, and holds the cache of verified tokens
	rules         *claimRules
	now           func() time.Time // replaced in tests
}

// New returns a Verifier that checks tokens with c. With a JWKSURL it waits up to 10 s for the keys. Errors match
// [ErrConfig], token.ErrKeysUnavailable if the key set cannot be fetched, or client.ErrClosed.
func New(c *client.Client, cfg Config) (*Verifier, error) {
	if c == nil {
		return nil, fmt.Errorf("%w: the client is nil", ErrConfig)
	}
	if len(cfg.Secret) == 0 { // an unset environment variable gives an empty secret, which counts as none
		cfg.Secret = nil
	}
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}

	host := replica.Of(c)
	rules, err := newClaimRules(&cfg, host)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}

	settings := cfg.verifierConfig(host)
	// Package token logs at error level only when the keys seem to be wrong. The developer must see that, so send such
	// lines to AdviceLogger, which writes even if the application has configured no logger.
	settings.Logger = errorsAsAdvice{settings.Logger, host.Advice()}
	tokens, err := token.NewVerifier(settings)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}

	// Fetch a key set now, so that a wrong URL fails at startup. Then refresh the keys until the client is closed.
	if cfg.JWKSURL != "" {
		if err := tokens.Fetch(context.Background()); err != nil {
			return nil, fmt.Errorf("revokdauth: JWKSURL: %w: %w", token.ErrKeysUnavailable, err)
		}
		host.AddProvider(cfg.Issuer)
	}
	if cfg.JWKSURL != "" || cfg.SecretFile != "" {
		if err := host.Go(func(ctx context.Context) { _ = tokens.Run(ctx) }); err != nil { // Run never fails
			return nil, err
		}
	}

	now := func() time.Time { return time.Now() }
	return &Verifier{
		client: c, host: host, freshness: host.Options(), tokenVerifier: tokens, rules: rules, now: now,
	}, nil
}

// Verify verifies a token and checks that it is not revoked. It returns the context for the request's handler, or ctx
// and an error. after has the values of the request's header client.HeaderAfter, if any.
//
// The context refers to raw. If the server reuses the memory of its headers, as fiber does, and the context is to
// outlive the request, pass a copy.
func (v *Verifier) Verify(ctx context.Context, raw string, after ...string) (context.Context, error) {
	if raw == "" {
		return ctx, ErrNoToken
	}

	var e token.Entry
	v.tokenVerifier.Locate(raw, &e)
	if len(after) > 0 {
		ctx = client.WithAfter(ctx, after...)
	}
	r := &requestContext{Context: ctx, client: v.client, verifier: v}
	mustWait := r.hasConsistencyTokens()

	// Fast path: a cached token that no revocation can match is accepted without being parsed.
	found := e.Find(v.now().UnixMilli())
	if found && !mustWait && v.summaryProvesActive(&e) {
		r.cachedToken = e.Cached()
		return r, nil
	}

	t, err := v.tokenVerifier.Verify(ctx, raw, token.Options{Entry: &e})
	if err == nil {
		err = v.rules.check(t.Claims) // before e.Keep, so that a token which breaks a rule is never cached
	}
	if err != nil {
		return ctx, wrapVerifyError(err)
	}

	// Cache the token with its summary (the hashes of its claims) and its user. Summarize must come first. A summary
	// becomes invalid when the nodes change which claim names the user. So if they do that between the two calls, the
	// cache never serves a user that was read from the old claim.
	e.Summary = v.host.Summarize(t.Claims, e.Summary)
	if err := setUser(v.host, t); err != nil {
		return ctx, err
	}
	e.Keep(t)

	// If no revocation can match the newly cached token, treat it like a cache hit, and return the memory of t to its
	// pool. Most handlers never ask for the claims; for the others, [Claims] parses the token again.
	if !found && !mustWait && v.summaryProvesActive(&e) {
		r.cachedToken = e.Cached()
		e.Recycle()
		return r, nil
	}
	return r.checkClaims(raw, t)
}

// summaryProvesActive reports whether the cached hashes of the token's claims, its [revocation.Summary], are enough to
// accept the token. If not, the caller must parse the token and check its claims.
func (v *Verifier) summaryProvesActive(e *token.Entry) bool {
	return v.host.Clears(e.Summary, v.freshness).Status == revocation.Active
}

var errUnreadableUser = errors.New("the user claim has no value that can be read")

// setUser sets t.User. It returns an error if the user claim is unreadable, because a handler might then mistake the
// token for another user's.
func setUser(host *replica.Replica, t *token.Token) error {
	claim, known := host.UserClaim(t.Issuer)
	user, ok := revocation.UserID(t.Claims, claim)
	switch {
	case !known && (!ok || !revocation.OnlyUser(t.Claims, user)):
		user = "" // the user claim is not known yet, and a guess might be another user's id
	case !ok:
		return wrapVerifyError(errUnreadableUser)
	}
	t.User = user
	return nil
}

// wrapVerifyError wraps a verification error in [ErrInvalidToken]. If the keys are unavailable, the token may be good,
// so it uses client.ErrUnknown instead.
func wrapVerifyError(err error) error {
	if errors.Is(err, token.ErrKeysUnavailable) {
		return fmt.Errorf("%w: %w", client.ErrUnknown, err)
	}
	return fmt.Errorf("%w: %w", ErrInvalidToken, err)
}

package service

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/token"
)

// Text is a string from a request to an application that may contain a token, such as a header or a cookie.
type Text struct {
	Value string
	// IsBareToken says that Value is exactly the token. If it is false, Value is checked only if it is a token of a
	// configured issuer, perhaps after an auth scheme. For anything else the status is [NoToken], and the caller should
	// search Value for a token and ask again.
	IsBareToken        bool
	IgnoreOtherIssuers bool // a token of an issuer that is not configured counts as no token
	// OnlyIfValid says that a token counts as no token if it fails verification, unless the fault is this node's: it
	// has no keys of the issuer yet, or does not trust its clock. So does a token that is too old or too long-lived
	// for its issuer's settings, if an up-to-date replica has no revocation of it.
	OnlyIfValid bool
	Verified    bool // the caller has verified the token
	Untrusted   bool // with Verified: the caller is not trusted, and could forge claims about any user
}

var (
	errNoToken   = errors.New("the string contains no token")
	errUntrusted = errors.New("an untrusted proxy vouches for a token")
)

// verifyText verifies the token in a Text, after skipping an auth scheme such as "Bearer". That is the form of nearly
// all requests. For a text with more around the token it returns errNoToken, so that the caller extracts the token and
// asks again.
func (c *Checker) verifyText(ctx context.Context, text *Text, shortcut *cacheShortcut) (*token.Token, error) {
	raw := text.Value
	if word, rest, ok := strings.Cut(raw, " "); ok && len(word) <= maxSchemeLength {
		raw = rest
	}

	// With OnlyIfValid, an unknown key is usually another site's.
	t, err := c.verifyByBothClocks(ctx, raw, token.Options{NoFetch: text.OnlyIfValid}, shortcut)
	switch {
	case err == nil:
	case text.OnlyIfValid && !errors.Is(err, node.ErrClock) && !errors.Is(err, token.ErrNoKeysYet),
		!text.IsBareToken && slices.ContainsFunc(notBareTokenErrors, func(e error) bool { return errors.Is(err, e) }),
		text.IgnoreOtherIssuers && errors.Is(err, token.ErrUnknownIssuer):
		return nil, errNoToken
	}
	return t, err
}

// exceedsLifetime reports whether a verdict is Unknown only for the token's times.
func exceedsLifetime(v *revocation.Verdict) bool {
	return expiredByAge(v) || v.Cause == revocation.CauseLifetime
}

// ignoreIfUpToDate returns errNoToken for a token that exceeds its lifetime, or else the Unknown verdict of a replica
// that may lack its revocation. The token's own cause hides that of the replica, so it asks about a copy issued now.
func (c *Checker) ignoreIfUpToDate(
	ctx context.Context, req CheckRequest, t *revocation.Claims, standing view.Standing,
) (revocation.Verdict, error) {
	now := c.replica.Now()
	t = t.Copy()
	t.SetIssuedAt(now)
	t.SetExpiresAt(now + syntheticLifetimeMillis)
	req.Freshness.Synthetic, req.After = true, nil
	if v := c.lookUp(ctx, &req, t, standing); v.Status == revocation.Unknown && !exceedsLifetime(&v) {
		return v, nil
	}
	return revocation.Verdict{}, errNoToken
}

// WarnKeyless logs that a check has failed for lack of a key, because proxies and OAuth libraries show the reason to
// nobody.
func (c *Checker) WarnKeyless() {
	if c.hintIsDue(&c.keylessLoggedAt) {
		c.log.Warn("a gateway or an introspection has asked about a token", "error", token.ErrKeyless)
	}
}

// LacksAudience reports whether a valid token may have been issued for another application, because no audience is
// configured for its provider. If so, it logs the remedy.
func (c *Checker) LacksAudience(raw string) bool {
	lacks := c.verifier.LacksAudience(raw)
	if lacks && c.hintIsDue(&c.audienceLoggedAt) {
		c.log.Warn("a gateway cannot tell your tokens from those of the provider's other applications", "hint",
			"set --audience to the aud of your access tokens, or --any-audience if the provider signs for no other "+
				"application. The file of --issuers has audiences and any_audience")
	}
	return lacks
}

// maxSchemeLength is the longest first word of a Text that is skipped as an HTTP auth scheme. Every real scheme is
// shorter, and every token is longer.
const maxSchemeLength = 20

// notBareTokenErrors lists the errors of the verifier which suggest that a Text is something other than just a token,
// such as a whole cookie. Trying such a text is cheap, because these errors precede the signature check.
var notBareTokenErrors = []error{
	token.ErrMalformed, token.ErrTooLarge, token.ErrUnsigned, token.ErrDuplicateClaim, token.ErrUnknownIssuer,
	token.ErrAlgorithm,
}

// maxProxyLeeway is how long after its exp a proxy that verifies tokens may accept one. Soon afterwards, the token's
// revocation may be evicted.
const maxProxyLeeway = 5 * time.Minute

// parse returns the claims of a token that the caller says it has verified. now is the jump-filtered time.
func (t *Text) parse(now int64) (*revocation.Claims, error) {
	switch {
	case !t.IsBareToken:
		return nil, errNoToken
	case t.Untrusted:
		return nil, errUntrusted
	}

	claims, err := token.ParseUnverified(t.Value)
	if err != nil {
		return nil, err
	}
	if exp, ok := claims.ExpiresAt(); ok && exp+maxProxyLeeway.Milliseconds() <= now {
		return nil, token.ErrExpired
	}
	return claims, nil
}

package revokdauth

import (
	"errors"
	"fmt"
	"sync"

	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
)

// claimRules holds the requirements of a [Config] that package token does not check, such as required claims. They
// depend only on the token, so their result can be cached.
type claimRules struct {
	requiredValues map[string]string // Config.Require, with the claim names in canonical form
	requiredNames  []string          // the keys of requiredValues
	refuseKID      bool              // the configured key's id is unknown, so a token's kid cannot be verified
	allowNoExpiry  bool

	host                   *replica.Replica // provides the log and the issuers' token lifetimes
	kidWarning, expWarning sync.Once        // errUnexpectedKID and errNoExpiry are each logged only once
}

var (
	errUnexpectedKID = errors.New("the token has a kid, and neither Config.KeyID nor Config.NoKeyID is set")
	errNoExpiry      = errors.New(
		"the token has no exp, which needs Config.AllowNoExpiry, and iat or an unlimited lifetime")
	errRefreshToken = errors.New("the token is a refresh token")
)

func newClaimRules(cfg *Config, host *replica.Replica) (*claimRules, error) {
	r := &claimRules{
		requiredValues: map[string]string{}, refuseKID: cfg.unknownKeyID(), allowNoExpiry: cfg.AllowNoExpiry,
		host: host,
	}

	for name, text := range cfg.Require {
		name, err := revocation.CanonicalName(name)
		if err != nil {
			return nil, fmt.Errorf("Config.Require: %w", err)
		}
		if text == "" || revocation.String(text).Kind() != revocation.KindString {
			return nil, fmt.Errorf("Config.Require: the value of %s must have 1 to 512 bytes of UTF-8", name)
		}
		r.requiredValues[name] = text
		r.requiredNames = append(r.requiredNames, name)
	}
	return r, nil
}

// check returns an error if the claims break a rule. The caller must have verified the token's signature.
func (r *claimRules) check(c *revocation.Claims) error {
	if r.refuseKID && stringClaim(c, revocation.HeaderKID) != "" {
		return r.warnOnce(&r.kidWarning, errUnexpectedKID)
	}

	for name, want := range r.requiredValues {
		if stringClaim(c, name) != want {
			return fmt.Errorf("the claim %s lacks the value of Config.Require", name)
		}
	}
	if revocation.IsRefresh(c, r.requiredNames...) {
		return errRefreshToken
	}

	// A token without exp needs AllowNoExpiry. If its issuer's tokens have a limited lifetime, it also needs an iat
	// from which that lifetime is counted.
	_, hasExp := c.ExpiresAt()
	_, hasIAT := c.IssuedAt()
	if !hasExp && (!r.allowNoExpiry || !hasIAT && r.host.Limited(c.Issuer())) {
		return r.warnOnce(&r.expWarning, errNoExpiry)
	}
	return nil
}

// warnOnce returns err, and logs it the first time. It is for errors that usually mean a missing setting, which the
// developer could not tell from the 401 alone.
func (r *claimRules) warnOnce(once *sync.Once, err error) error {
	once.Do(func() { r.host.Advice().Warn("tokens with a valid signature are refused", "error", err) })
	return err
}

func stringClaim(c *revocation.Claims, name string) string {
	text, _ := c.Lookup(name).AsString()
	return text
}

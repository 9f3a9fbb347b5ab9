package revokdauth

import (
	"errors"
	"fmt"
	"sync"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/revocation"
)

// rules holds the requirements of a [Config] that package token does not check, such as required claims. They depend
// only on the token, so their result can be cached.
type rules struct {
	require       map[string]string // Config.Require, with the claim names in canonical form
	required      []string          // the keys of require
	refuseKID     bool              // the configured key's id is unknown, so a token's kid cannot be verified
	allowNoExpiry bool

	host                 clientapi.Host // provides the log and the issuers' token lifetimes
	kidAdvice, expAdvice sync.Once      // errKID and errNoExpiry are each logged only once
}

var (
	errKID      = errors.New("the token has a kid, and neither Config.KeyID nor Config.NoKeyID is set")
	errNoExpiry = errors.New("the token has no exp, which needs Config.AllowNoExpiry, and iat or an unlimited lifetime")
	errRefresh  = errors.New("the token is a refresh token")
)

func newRules(cfg *Config, host clientapi.Host) (*rules, error) {
	r := &rules{
		require: map[string]string{}, refuseKID: cfg.unknownKeyID(), allowNoExpiry: cfg.AllowNoExpiry, host: host,
	}

	for name, text := range cfg.Require {
		name, err := revocation.CanonicalName(name)
		if err != nil {
			return nil, fmt.Errorf("Config.Require: %w", err)
		}
		if text == "" || revocation.String(text).Kind() != revocation.KindString {
			return nil, fmt.Errorf("Config.Require: the value of %s must have 1 to 512 bytes of UTF-8", name)
		}
		r.require[name], r.required = text, append(r.required, name)
	}
	return r, nil
}

// check returns an error if the claims break a rule. The caller must have verified the token's signature.
func (r *rules) check(c *revocation.Claims) error {
	if r.refuseKID && textOf(c, revocation.HeaderKID) != "" {
		return r.advise(&r.kidAdvice, errKID)
	}

	for name, want := range r.require {
		if textOf(c, name) != want {
			return fmt.Errorf("the claim %s lacks the value of Config.Require", name)
		}
	}
	if c.IsRefresh(r.required...) {
		return errRefresh
	}

	// A token without exp needs AllowNoExpiry. If its issuer's tokens have a limited lifetime, it also needs an iat
	// from which that lifetime is counted.
	_, expires := c.ExpiresAt()
	_, dated := c.IssuedAt()
	if !expires && (!r.allowNoExpiry || !dated && r.host.Limited(c.Issuer())) {
		return r.advise(&r.expAdvice, errNoExpiry)
	}
	return nil
}

// advise returns err, and logs it the first time. It is for errors that usually mean a missing setting, which the
// developer could not tell from the 401 alone.
func (r *rules) advise(once *sync.Once, err error) error {
	once.Do(func() { r.host.AdviceLogger().Warn("tokens with a valid signature are refused", "error", err) })
	return err
}

func textOf(c *revocation.Claims, name string) string {
	text, _ := c.Lookup(name).AsString()
	return text
}

package revokdauth

import (
	"errors"
	"fmt"
	"sync"

	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/revocation"
)

// rules are what a service demands of a token beyond what a node does. They depend only on the token, so their result
// can be cached.
type rules struct {
	require       map[string]string // by canonical name
	required      []string          // the keys of require
	refuseKID     bool              // the id of the key is unknown, so a kid cannot be believed
	allowNoExpiry bool

	host                 clientapi.Host // for its log
	kidAdvice, expAdvice sync.Once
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

// check judges the claims of a token whose signature is valid.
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
	_, expires := c.ExpiresAt()
	_, dated := c.IssuedAt()
	if !expires && (!r.allowNoExpiry || !dated && r.host.Limited(c.Issuer())) {
		return r.advise(&r.expAdvice, errNoExpiry)
	}
	return nil
}

// advise logs the first refusal of a kind that usually means a missing setting, which a 401 does not reveal.
func (r *rules) advise(once *sync.Once, err error) error {
	once.Do(func() { r.host.AdviceLogger().Warn("tokens with a valid signature are refused", "error", err) })
	return err
}

func textOf(c *revocation.Claims, name string) string {
	text, _ := c.Lookup(name).AsString()
	return text
}

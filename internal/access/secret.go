package access

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"slices"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/pki"
)

// WithSecret returns s together with the credentials that derive from a cluster secret: the tokens of its callers,
// which never expire, and the certificates of its CAs. Both s and secret may be nil.
func (s *Credentials) WithSecret(secret *clustersecret.File) *Credentials {
	if secret == nil {
		return s
	}
	all := new(Credentials)
	if s != nil {
		all.tokens, all.certificates = slices.Clone(s.tokens), s.certificates
	}
	for _, t := range secret.Tokens() {
		hash := sha256.Sum256([]byte(t.Text))
		c := Caller{Role: t.Role, token: hex.EncodeToString(hash[:4]), derived: string(hash[:])}
		c.Name, c.Actions = t.Name, derivedActions(t.Role)
		all.tokens = append(all.tokens, token{hash, c.remote()})
	}
	for _, a := range secret.Authorities() {
		all.authorities = append(all.authorities, a.ID())
	}
	return all
}

// derivedActions returns the limit for a token or certificate of the cluster secret. Its only writers besides admins
// are applications.
func derivedActions(role pki.Role) admission.Actions {
	if role.Has(pki.RoleWriter) {
		return admission.OfApplications
	}
	return 0
}

// isDerived reports whether a verified certificate with this identity is from a CA of the cluster secret. Package pki
// lets no other CA use that cluster name.
func (s *Credentials) isDerived(id pki.Identity) bool {
	return s != nil && len(s.authorities) > 0 && id.Cluster == pki.DerivedCluster
}

// DerivedCertificate returns the caller for a connection's certificate if that is from a cluster secret, even a removed
// one. Otherwise it returns nil.
func (s *Credentials) DerivedCertificate(cs *tls.ConnectionState) *Caller {
	id, err := pki.PeerIdentity(*cs)
	if err != nil || len(cs.VerifiedChains) == 0 || !s.isDerived(id) {
		return nil
	}
	c := s.Certificate(id)
	c.derived = pki.PeerAuthority(cs)
	return &c
}

// Derived reports whether the caller's token or certificate derives from the cluster secret. The caller may be nil.
func (c *Caller) Derived() bool { return c != nil && c.derived != "" }

// SameCredential reports whether two callers have shown the same token, or certificates of the same derived CA.
func (c *Caller) SameCredential(o *Caller) bool { return c.token == o.token && c.derived == o.derived }

// Removed reports whether the caller's credential derives from a secret or a line that is no longer in the cluster
// secret file.
func (g *Guard) Removed(c *Caller) bool { return g.Credentials().removed(c) }

func (s *Credentials) removed(c *Caller) bool {
	switch {
	case !c.Derived():
		return false
	case s == nil:
		return true
	case c.ByToken():
		return !slices.ContainsFunc(s.tokens, func(t token) bool { return t.caller.derived == c.derived })
	}
	return !slices.Contains(s.authorities, c.derived)
}

package access

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// WithSecret returns s together with the credentials that derive from a cluster secret: the tokens of its callers,
// which never expire, and the certificates of its CAs. Both s and secret may be nil.
func (s *Credentials) WithSecret(secret *clustersecret.File) *Credentials {
	if secret == nil {
		return s
	}

	all := &Credentials{hasSecret: true}
	if s != nil {
		all.tokens = slices.Clone(s.tokens)
		all.certificates = s.certificates
		all.issuers = s.issuers
	}

	for _, t := range secret.Tokens() {
		hash := sha256.Sum256([]byte(t.Text))
		c := Caller{Role: t.Role, tokenID: hex.EncodeToString(hash[:4]), tokenHash: string(hash[:]), derived: true}
		c.Name = t.Name
		c.Actions = derivedActions(t.Role)
		all.tokens = append(all.tokens, token{hash, c.asRemote()})
	}
	return all
}

// HasSecret reports whether s includes the callers of a cluster secret. s may be nil.
func (s *Credentials) HasSecret() bool { return s != nil && s.hasSecret }

// derivedActions returns the actions that a token or certificate of the cluster secret is limited to. Such a credential
// with the role writer always belongs to an application.
func derivedActions(role pki.Role) admission.Actions {
	if role.Has(pki.RoleWriter) {
		return admission.OfApplications
	}
	return 0
}

// isDerived reports whether a verified certificate with this identity is from a CA of the cluster secret. Package pki
// lets no other CA use that cluster name.
func (s *Credentials) isDerived(id pki.Identity) bool {
	return s.HasSecret() && id.Cluster == pki.DerivedCluster
}

package access

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// WithSecret returns a copy of s that also accepts the credentials derived from the cluster secret, the one secret that
// all nodes share. These are bearer tokens that never expire, and certificates from the CAs derived from the secret.
// Both s and secret may be nil.
func (s *Credentials) WithSecret(secret *clustersecret.File) *Credentials {
	if secret == nil {
		return s
	}

	all := &Credentials{hasClusterSecret: true}
	if s != nil {
		all.tokens = slices.Clone(s.tokens)
		all.certLimits = s.certLimits
		all.issuers = s.issuers
	}

	for _, t := range secret.Tokens() {
		hash := sha256.Sum256([]byte(t.Text))
		c := Caller{
			Role: t.Role, tokenID: hex.EncodeToString(hash[:4]), tokenHash: string(hash[:]), fromClusterSecret: true,
		}
		c.Name = t.Name
		c.Actions = clusterSecretActions(t.Role)
		all.tokens = append(all.tokens, hashedToken{hash, c.asRemote()})
	}
	return all
}

// HasSecret reports whether s includes the callers of a cluster secret. s may be nil.
func (s *Credentials) HasSecret() bool { return s != nil && s.hasClusterSecret }

// clusterSecretActions returns the kinds of writes that are allowed to a credential derived from the cluster secret, or
// 0 for no limit. A derived writer credential is always meant for an application, so it gets only what those need.
func clusterSecretActions(role pki.Role) admission.Actions {
	if role.Has(pki.RoleWriter) {
		return admission.OfApplications
	}
	return 0
}

// isFromClusterSecret reports whether a verified certificate with this identity was issued by a CA derived from the
// cluster secret. The identity's cluster name is enough to tell, because package pki lets no other CA use
// [pki.DerivedCluster].
func (s *Credentials) isFromClusterSecret(id pki.Identity) bool {
	return s.HasSecret() && id.Cluster == pki.DerivedCluster
}

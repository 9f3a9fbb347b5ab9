package access

import (
	"slices"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
)

// Call describes who sent a request, and over which protocol.
type Call struct {
	Caller *Caller // nil for an admin who needs no credential
	// Untrusted says that the caller is unauthenticated. Such a request is audited only if it changes something.
	Untrusted bool
	// MustBeSeen makes a write fail if no check can see it. It is set for commands and Redis clients. An application
	// that calls the API may check in a way of which no node knows yet.
	MustBeSeen bool
	From       string // address of the connection
	Service    string // full name of the service of an RPC; empty for other protocols
	Method     string // the method's name in the audit log
	ID         string // the request id; if empty, one is generated for the audit log
	Trace      string // the header traceparent (W3C); may be empty
	// Err is set if the protocol layer has already refused the request. The service then only audits it.
	Err error
}

// Caller is the sender of a request. Role says which methods it may use, and the embedded [admission.Caller] what it
// may write.
type Caller struct {
	admission.Caller
	Role pki.Role
	// Expires is when the caller's bearer token expires. It is zero for a token that is derived from the cluster
	// secret, because those never expire. It is also zero for a certificate, whose expiry the TLS handshake checks.
	Expires time.Time

	cluster string // the cluster name in the certificate, if there is one
	// anonymousKind says how a caller without a credential is known: "network" if Name is its IP address, "issuer" if
	// it is an identity provider, or localKind. It is empty for a caller with a credential.
	anonymousKind     string
	tokenID           string // the first 8 hex digits of the bearer token's SHA-256, for logs; empty without a token
	tokenHash         string // the whole SHA-256 of the bearer token, as raw bytes
	fromClusterSecret bool   // the token is derived from the cluster secret
}

func (c *Caller) expired(now time.Time) bool { return !c.Expires.IsZero() && !now.Before(c.Expires) }

// asRemote returns c with the fields set that package admission needs for a caller from the network.
func (c Caller) asRemote() Caller {
	c.Remote = true
	c.Admin = c.Role == pki.RoleAdmin || c.Role == pki.RoleNode
	c.ID = c.String()
	return c
}

// Application returns the caller for an address on a network that is trusted for applications (see [Config.Apps]). Such
// a caller needs no credential, and may check and revoke tokens.
func Application(address string) *Caller { return newAnonymousCaller("network", address) }

// Issuer returns the caller for an identity provider, which identifies itself by the signature of its messages.
func Issuer(name string) *Caller { return newAnonymousCaller("issuer", name) }

func newAnonymousCaller(kind, name string) *Caller {
	c := Caller{Caller: admission.Caller{Name: name}, Role: pki.RoleWriter, anonymousKind: kind}.asRemote()
	return &c
}

// Provider returns c.String() if c is an identity provider (see [Issuer]), and otherwise "". c may be nil.
func (c *Caller) Provider() string {
	if c == nil || c.anonymousKind != "issuer" {
		return ""
	}
	return c.String()
}

// Unnamed reports whether the caller is known only by its address or as an identity provider, and not by a credential
// or an account. The caller may be nil.
func (c *Caller) Unnamed() bool {
	return c != nil && c.anonymousKind != "" && c.anonymousKind != localKind
}

// ByToken reports whether c has authenticated with a bearer token.
func (c *Caller) ByToken() bool { return c.tokenID != "" }

// SameCredential reports whether two callers on one connection have shown the same token, or none.
func (c *Caller) SameCredential(o *Caller) bool { return c.tokenHash == o.tokenHash }

// String returns the name of the caller for logs: the URI from the certificate, network:ADDRESS, issuer:NAME,
// local:NAME or token:NAME/ID. The id is the beginning of the token's hash.
func (c *Caller) String() string {
	if c.ByToken() {
		return "token:" + c.Name + "/" + c.tokenID
	}
	if c.anonymousKind != "" {
		return c.anonymousKind + ":" + c.Name
	}
	return pki.Identity{Cluster: c.cluster, Role: c.Role, Name: c.Name}.String()
}

// Equal reports whether two callers have the same credential and the same rights.
func (c *Caller) Equal(o *Caller) bool {
	same := func(a, b revocation.Match) bool { return a.Contains(b) && b.Contains(a) }
	return c.String() == o.String() && c.Role == o.Role && c.Rate == o.Rate && c.Records == o.Records &&
		c.Actions == o.Actions && c.Expires.Equal(o.Expires) && slices.EqualFunc(c.Grants, o.Grants, same)
}

// GrantedIssuer returns the issuer to which the caller is limited, if all its grants name the same one. The caller may
// be nil.
func (c *Caller) GrantedIssuer() (iss revocation.Value, ok bool) {
	if c == nil {
		return iss, false
	}

	for i, grant := range c.Grants {
		v, named := grant.Get("iss")
		if !named || i > 0 && v != iss {
			return revocation.Value{}, false
		}
		iss = v
		ok = true
	}
	return iss, ok
}

// Has reports whether c has one of these roles. A nil c is an admin without a credential, and has every role.
func (c *Caller) Has(roles []pki.Role) bool {
	return c == nil || slices.ContainsFunc(roles, c.Role.Has)
}

// LimitedID returns c.ID if c may not revoke every user, and otherwise "". What such a caller says about tokens must
// not make the writes of others fail. c may be nil.
func (c *Caller) LimitedID() string {
	switch {
	case c == nil:
		return ""
	case !c.Admin && !c.Has(Writers):
		return c.ID
	}
	return c.Caller.LimitedID()
}

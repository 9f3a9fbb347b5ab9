package access

import (
	"slices"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/revocation"
)

// Call says who sends a request, and by which way.
type Call struct {
	Caller   *Caller // nil if callers need no credential
	Stranger bool    // anybody could have sent the request, so it has a line in the audit only if it changes something
	From     string  // address of the connection
	Service  string  // full name of the service of an RPC; empty for other protocols
	Method   string  // as the audit names it
	ID       string  // of the request; empty: the audit makes one
	Trace    string  // the header traceparent (W3C); may be empty
	Err      error   // why the front has refused the request as a whole; then the service only records it
}

// Caller is the sender of a request. Role says which methods the caller may use, and the [admission.Caller] what the
// caller may write.
type Caller struct {
	admission.Caller
	Role pki.Role
	// Expires is the end of a token. It is zero for a certificate, whose end the handshake checks.
	Expires time.Time

	cluster string // from the certificate
	without string // for a caller without a credential: "network" if Name is an address, or "issuer"
	token   string // the first hex digits of the token's hash
}

// remote fills in the fields for package admission.
func (c Caller) remote() Caller {
	c.Remote, c.Admin, c.ID = true, c.Role == pki.RoleAdmin || c.Role == pki.RoleNode, c.String()
	return c
}

// Application returns the caller for an address on an application network. Callers there need no credential, and may
// check and revoke.
func Application(address string) *Caller { return withoutCredential("network", address) }

// Issuer returns the caller for an identity provider, which identifies itself by the signature of its messages.
func Issuer(name string) *Caller { return withoutCredential("issuer", name) }

func withoutCredential(kind, name string) *Caller {
	c := Caller{Caller: admission.Caller{Name: name}, Role: pki.RoleWriter, without: kind}.remote()
	return &c
}

// Provider returns the name for logs of a caller that is an identity provider, and otherwise "". The caller may be nil.
func (c *Caller) Provider() string {
	if c == nil || c.without != "issuer" {
		return ""
	}
	return c.String()
}

// Unnamed reports whether the caller has shown no credential, although others need one. The caller may be nil.
func (c *Caller) Unnamed() bool { return c != nil && c.without != "" }

// ByToken reports whether the caller has used a token.
func (c *Caller) ByToken() bool { return c.token != "" }

// String returns the name of the caller for logs: the URI from the certificate, network:ADDRESS, issuer:NAME, or
// token:NAME/ID. The id is the beginning of the token's hash.
func (c *Caller) String() string {
	if c.ByToken() {
		return "token:" + c.Name + "/" + c.token
	}
	if c.without != "" {
		return c.without + ":" + c.Name
	}
	return pki.Identity{Cluster: c.cluster, Role: c.Role, Name: c.Name}.String()
}

// Equal reports whether two callers have the same credential and the same rights.
func (c *Caller) Equal(o *Caller) bool {
	same := func(a, b revocation.Match) bool { return a.Contains(b) && b.Contains(a) }
	return c.String() == o.String() && c.Role == o.Role && c.Rate == o.Rate && c.Records == o.Records &&
		c.Actions == o.Actions && c.Expires.Equal(o.Expires) && slices.EqualFunc(c.Grants, o.Grants, same)
}

// GrantedIssuer returns the issuer that all grants name. The caller may be nil.
func (c *Caller) GrantedIssuer() (iss revocation.Value, ok bool) {
	if c == nil {
		return iss, false
	}
	for i, grant := range c.Grants {
		v, named := grant.Get("iss")
		if !named || i > 0 && v != iss {
			return revocation.Value{}, false
		}
		iss, ok = v, true
	}
	return iss, ok
}

// Has reports whether the caller has one of these roles. A nil caller needs no credential, and has every role.
func (c *Caller) Has(roles []pki.Role) bool {
	return c == nil || slices.ContainsFunc(roles, c.Role.Has)
}

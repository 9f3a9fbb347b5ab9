package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Role says what the owner of a credential may do.
type Role string

// The roles.
const (
	RoleNode       Role = "node"       // a member of the cluster
	RoleReader     Role = "reader"     // may check tokens
	RoleSubscriber Role = "subscriber" // may check tokens and replicate
	RoleWriter     Role = "writer"     // may check and revoke tokens
	RoleAdmin      Role = "admin"      // may do everything except being a node

	RoleSubscriberWriter Role = "subscriber+writer" // for a service that keeps a local replica and also revokes
)

// ClientRoles returns the roles of clients, which are all except RoleNode.
func ClientRoles() []Role {
	return []Role{RoleReader, RoleSubscriber, RoleWriter, RoleAdmin, RoleSubscriberWriter}
}

// Has reports whether r is the other role or includes it.
func (r Role) Has(other Role) bool {
	return r == other || r == RoleSubscriberWriter && (other == RoleSubscriber || other == RoleWriter)
}

// ParseRole returns the role of a client. Its text is a single role, or subscriber and writer in any order with a comma
// or plus between them. Errors match [ErrInvalid].
func ParseRole(text string) (Role, error) {
	r := Role(strings.ReplaceAll(text, ",", "+"))
	if r == RoleWriter+"+"+RoleSubscriber {
		r = RoleSubscriberWriter
	}
	if !slices.Contains(ClientRoles(), r) {
		return "", fmt.Errorf("role: %w: must be one of reader, subscriber, writer, admin, or subscriber,writer",
			ErrInvalid)
	}
	return r, nil
}

func (r Role) valid() bool { return r == RoleNode || slices.Contains(ClientRoles(), r) }

// The errors of this package.
var (
	ErrInvalid    = errors.New("invalid")                  // an argument is malformed or out of range
	ErrFile       = errors.New("file is unusable")         // it has the wrong content, or does not match the other files
	ErrUntrusted  = errors.New("certificate is untrusted") // wrong CA, wrong key usage, expired or not yet valid
	ErrNoIdentity = errors.New("certificate has no identity of revokd")
	ErrWrongPeer  = errors.New("certificate belongs to somebody else") // another cluster, role or name than expected
)

// IsRefusal reports whether the error means that we have refused the certificate of the other side.
func IsRefusal(err error) bool {
	return errors.Is(err, ErrUntrusted) || errors.Is(err, ErrNoIdentity) || errors.Is(err, ErrWrongPeer)
}

// Identity is the owner of a certificate.
type Identity struct {
	Cluster string
	Role    Role
	Name    string
}

const scheme = "revokd"

// The cluster name is the host of the identity URI, so it must be a lower-case DNS label. Other names must be safe as
// names of files and directories.
var (
	validCluster = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	validName    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
)

// String returns the identity as the URI that certificates contain, such as revokd://prod/node/n1.
func (id Identity) String() string {
	return scheme + "://" + id.Cluster + "/" + string(id.Role) + "/" + id.Name
}

func (id Identity) validate() error {
	switch {
	case !validCluster.MatchString(id.Cluster):
		return fmt.Errorf("cluster: %w: 1 to 63 lower-case letters, digits and dashes, with a letter or digit at both ends", ErrInvalid)
	case !id.Role.valid():
		return fmt.Errorf("role: %w: one of node, reader, subscriber, writer, admin, subscriber+writer", ErrInvalid)
	case !validName.MatchString(id.Name):
		return fmt.Errorf("name: %w: 1 to 64 letters, digits, dots, dashes and underscores, the first a letter or digit", ErrInvalid)
	}
	return nil
}

// identityOf returns the identity in a certificate. It refuses a certificate with two, because different programs could
// pick different ones.
func identityOf(c *x509.Certificate) (Identity, error) {
	var found []*url.URL
	for _, u := range c.URIs {
		if u.Scheme == scheme {
			found = append(found, u)
		}
	}
	if len(found) != 1 {
		return Identity{}, fmt.Errorf("%w: it has %d URIs of %s, want one", ErrNoIdentity, len(found), scheme)
	}

	role, name, _ := strings.Cut(strings.TrimPrefix(found[0].Path, "/"), "/")
	id := Identity{Cluster: found[0].Host, Role: Role(role), Name: name}
	// Comparing with the canonical form rejects a URI that has anything extra, such as a user, a query or escapes.
	if id.validate() != nil || id.String() != found[0].String() {
		return Identity{}, fmt.Errorf("%w: its URI is malformed", ErrNoIdentity)
	}
	return id, nil
}

// PeerIdentity returns the identity of the other side of a connection. A configuration from a [Source] must have made
// the connection, because that verifies the certificate. Errors match [ErrNoIdentity]. Usually they mean that a client
// has sent no certificate.
func PeerIdentity(cs tls.ConnectionState) (Identity, error) {
	if len(cs.PeerCertificates) == 0 {
		return Identity{}, fmt.Errorf("%w: there is no certificate", ErrNoIdentity)
	}
	return identityOf(cs.PeerCertificates[0])
}

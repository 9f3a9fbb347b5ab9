package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// Config configures a [Source]. Zero fields mean the defaults.
type Config struct {
	// CA is the file with the trusted CA certificates in PEM. There can be several while one CA replaces another.
	// Required without Derived.
	CA string
	// CAText, if set, holds the CA certificates in PEM. No CA file is read then, and CA is only a name for errors.
	CAText []byte
	// Cert is the file with our certificate, followed by any intermediates, and Key the file with its key. Set both or
	// none. Without them the Source is only for clients, which then send no certificate.
	Cert, Key string

	// Derived are further trusted CAs, from [Derive]. If there is no Cert, the first one issues our certificate, and
	// the Source renews it by itself.
	Derived []*Authority
	// Self returns the role, name and hosts for the certificate that the Source issues to itself. It is required with
	// Derived, and is called for each renewal.
	Self func() Request

	Clock  clock.Clock  // required: decides whether certificates are valid
	Logger hclog.Logger // nil: no log
}

// Source makes TLS configurations from files, which [Source.Reload] reads again.
type Source struct {
	cfg     Config
	mu      sync.Mutex // held while the files are read
	current atomic.Pointer[tlsMaterial]
}

// tlsMaterial is an immutable snapshot of the trusted CAs and our own certificate and key. A reload replaces it as a
// whole.
type tlsMaterial struct {
	// files holds the contents of the CA, certificate and key files, in that order.
	files        [3][]byte
	derivedCAs   []*Authority
	trustedCAs   []*x509.Certificate // the CAs of the file, and the derived ones
	roots        *x509.CertPool
	cert         *tls.Certificate // may be nil
	id           Identity
	server       *tls.Config
	selfIssuedAt time.Time // when we issued our own certificate; zero if it is from a file
	notAfter     time.Time // the earliest NotAfter in our certificate's chain

	rechecked atomic.Pointer[[][]*x509.Certificate] // the last result of verifyServer for an open connection
}

// Load reads the files and checks them like [Source.Reload]. It starts no goroutine.
func Load(cfg Config) (*Source, error) {
	switch {
	case cfg.Clock == nil:
		return nil, fmt.Errorf("clock: %w: required", ErrInvalid)
	case cfg.CA == "" && (len(cfg.Derived) == 0 || cfg.Cert != ""):
		return nil, fmt.Errorf("CA file: %w: required", ErrInvalid)
	case (cfg.Cert == "") != (cfg.Key == ""):
		return nil, fmt.Errorf("certificate and key: %w: both or none", ErrInvalid)
	}

	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	s := &Source{cfg: cfg}
	if err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Identity returns the identity in our certificate. It is zero without a certificate.
func (s *Source) Identity() Identity { return s.current.Load().id }

// NotAfter returns the earliest expiry in our certificate's chain. It is zero without a certificate.
func (s *Source) NotAfter() time.Time { return s.renewIfDue().notAfter }

// Reload reads the files again and uses all of them or none. The error says why they were refused. Our certificate must
// match the key, be issued by a trusted CA, be valid now, and have the same identity as before. Existing connections
// stay open until package trust checks them again.
func (s *Source) Reload() error {
	s.mu.Lock()
	old := s.current.Load()
	m, err := s.readIfChanged()
	if m != nil {
		s.current.Store(m)
	}
	s.mu.Unlock()

	if m == nil || old == nil {
		return err
	}
	var expiry []any
	if s.cfg.Cert != "" { // a caller with a bearer token has only the CA's file
		expiry = []any{"not_after", m.notAfter.UTC().Format(time.RFC3339)}
	}
	s.cfg.Logger.Info("new TLS files are in use", expiry...)
	return nil
}

// Check reports whether [Source.Reload] would accept the current files. It changes nothing.
func (s *Source) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.readIfChanged()
	return err
}

// readIfChanged reads and validates the CA, certificate and key files. It returns nil without an error if none of them
// has changed.
func (s *Source) readIfChanged() (*tlsMaterial, error) {
	files := [3][]byte{s.cfg.CAText}
	for i, path := range []string{s.cfg.CA, s.cfg.Cert, s.cfg.Key} {
		if path == "" || files[i] != nil {
			continue
		}
		b, err := readFile(path)
		if err != nil && path == s.cfg.Key {
			err = fmt.Errorf("the key: %w", textfile.HideName(err))
		}
		if err != nil {
			return nil, err
		}
		files[i] = b
	}

	old := s.current.Load()
	if old != nil && old.sameFiles(files) {
		return nil, nil
	}

	derived := s.cfg.Derived
	if old != nil {
		derived = old.derivedCAs
	}
	m, err := s.buildMaterial(files, derived)
	if err != nil {
		return nil, err
	}
	if old != nil && old.id != m.id {
		return nil, fmt.Errorf("%s: %w: the identity has changed from %s to %s, which needs a restart",
			s.cfg.Cert, ErrWrongPeer, old.id, m.id)
	}
	return m, nil
}

func (m *tlsMaterial) sameFiles(files [3][]byte) bool {
	return slices.EqualFunc(m.files[:], files[:], bytes.Equal)
}

// buildMaterial validates the contents of the CA, certificate and key files, and builds the TLS material from them and
// the derived CAs.
func (s *Source) buildMaterial(files [3][]byte, derived []*Authority) (*tlsMaterial, error) {
	m := &tlsMaterial{files: files, derivedCAs: derived, roots: x509.NewCertPool()}
	for _, a := range derived {
		m.addRoot(a.cert)
	}

	var authorities, chain []*x509.Certificate
	var pair tls.Certificate
	var err error
	if s.cfg.CA != "" {
		if authorities, err = parseCerts(files[0]); err != nil {
			return nil, fmt.Errorf("%s: %w", s.cfg.CA, err)
		}
	}
	for _, c := range authorities {
		// crypto/x509 trusts any certificate in the pool of roots, even that of a node. So admit only CA certificates.
		if !c.BasicConstraintsValid || !c.IsCA {
			return nil, fmt.Errorf("%s: %w: the file has a certificate that is not a CA certificate", s.cfg.CA, ErrFile)
		}
		m.addRoot(c)
	}

	// Our own certificate is from the files, or is issued by the first derived CA. A client may have none.
	name := s.cfg.Cert
	switch {
	case s.cfg.Cert != "":
		if chain, err = parseCerts(files[1]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		if pair, err = tls.X509KeyPair(files[1], files[2]); err != nil {
			return nil, fmt.Errorf("%s and %s: %w: %w", name, s.cfg.Key, ErrFile, err)
		}
	case len(derived) > 0:
		name = "own certificate"
		m.selfIssuedAt = s.cfg.Clock.Now().Round(0) // certificates expire by the wall clock
		if pair, err = derived[0].issueInMemory(s.cfg.Self(), m.selfIssuedAt); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		chain = []*x509.Certificate{pair.Leaf}
	default:
		return m, nil
	}
	m.cert = &pair
	if m.id, err = identityOf(chain[0]); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	// A node recognizes certificates that stem from the cluster secret by their cluster name, DerivedCluster. So each
	// other CA that it trusts must be tied to a known, different cluster name.
	for _, c := range authorities {
		if cluster := m.expectedClusterName(c); len(derived) > 0 && m.id.Role == RoleNode && !m.isDerived(c) &&
			(cluster == "" || cluster == DerivedCluster) {
			return nil, fmt.Errorf("%s: %w: beside a cluster secret, a CA needs the name of its own cluster "+
				"as its only organization (O)", s.cfg.CA, ErrFile)
		}
	}

	// Verify our certificate as the other side will.
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if m.id.Role == RoleNode {
		uses = append(uses, x509.ExtKeyUsageServerAuth)
	}
	for _, use := range uses { // one at a time: given a list, Verify accepts a certificate that has any of them
		verified, err := m.verify(chain, use, s.cfg.Clock.Now())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		m.notAfter = earliestExpiry(verified[0])
	}

	m.server = s.baseConfig()
	m.server.NextProtos = httpProtocols
	m.server.Certificates = []tls.Certificate{pair}
	m.server.ClientAuth = tls.VerifyClientCertIfGiven
	m.server.ClientCAs = m.roots
	m.server.VerifyConnection = func(cs tls.ConnectionState) error { return s.current.Load().verifyClient(cs) }
	return m, nil
}

func (m *tlsMaterial) addRoot(root *x509.Certificate) {
	m.trustedCAs = append(m.trustedCAs, root)
	m.roots.AddCert(root)
}

func earliestExpiry(chain []*x509.Certificate) time.Time {
	end := chain[0].NotAfter
	for _, c := range chain[1:] {
		if c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end
}

// verify checks that the first certificate in a list chains to a trusted CA.
func (m *tlsMaterial) verify(
	list []*x509.Certificate, use x509.ExtKeyUsage, now time.Time,
) ([][]*x509.Certificate, error) {
	intermediates := x509.NewCertPool()
	for _, c := range list[1:] {
		intermediates.AddCert(c)
	}
	chains, err := list[0].Verify(x509.VerifyOptions{
		Roots: m.roots, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use},
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	return chains, nil
}

// httpProtocols are the protocols that a server offers. The transport of a client adds its own.
var httpProtocols = []string{"h2", "http/1.1"}

// baseConfig returns the settings that servers and clients share.
func (s *Source) baseConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Time: s.cfg.Clock.Now, SessionTicketsDisabled: true}
}

// ServerConfig returns the TLS configuration of an HTTP server, and requires a certificate. Client certificates are
// optional, but one from outside our cluster fails the handshake. New connections use the latest reloaded files.
func (s *Source) ServerConfig() *tls.Config {
	c := s.baseConfig()
	c.NextProtos = httpProtocols
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m := s.renewIfDue()
		if m.server == nil {
			return nil, fmt.Errorf("certificate: %w: a server needs one", ErrInvalid)
		}
		return m.server, nil
	}
	return c
}

// verifyClient checks that a client's certificate, if it has sent one, belongs to our cluster and that its CA is still
// trusted. crypto/tls has already verified the chain, but the CAs may have been reloaded since.
func (m *tlsMaterial) verifyClient(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return nil
	}
	id, err := PeerIdentity(cs)
	if err != nil {
		return err
	}

	for _, chain := range cs.VerifiedChains {
		// Compare CAs by their public keys, because a CA's certificate may have been renewed.
		key := chain[len(chain)-1].RawSubjectPublicKeyInfo
		for _, root := range m.trustedCAs {
			if bytes.Equal(root.RawSubjectPublicKeyInfo, key) {
				return m.verifyClusterName(id, root)
			}
		}
	}
	return fmt.Errorf("%w: its CA has been removed", ErrUntrusted)
}

// verifyClusterName returns an error if id, from a certificate that the CA root has issued, names another cluster than
// ours.
func (m *tlsMaterial) verifyClusterName(id Identity, root *x509.Certificate) error {
	if want := m.expectedClusterName(root); want != "" && id.Cluster != want {
		return fmt.Errorf("%w: of cluster %s, want %s", ErrWrongPeer, id.Cluster, want)
	}
	return nil
}

// expectedClusterName returns the cluster name that a certificate issued by root must have for us to accept it. The
// signature alone is not enough, because a CA from a file may serve several clusters. The result is empty if the name
// is unknown, which can happen only in a client.
func (m *tlsMaterial) expectedClusterName(root *x509.Certificate) string {
	switch names := root.Subject.Organization; {
	case m.isDerived(root):
		return DerivedCluster
	case m.selfIssuedAt.IsZero():
		return m.id.Cluster
	case m.id.Role == RoleNode && len(names) == 1 && validCluster.MatchString(names[0]):
		return names[0] // the CA of a cluster that is moving to a cluster secret
	}
	return ""
}

func (m *tlsMaterial) isDerived(root *x509.Certificate) bool {
	return slices.ContainsFunc(m.derivedCAs, func(a *Authority) bool { return a.cert.Equal(root) })
}

// ClientConfig returns the configuration for calls to the node with this name, or to any node if the name is empty. It
// uses the latest reloaded files, and sends our certificate if there is one. The node is recognised by the identity in
// its certificate, so its address does not matter.
func (s *Source) ClientConfig(node string) *tls.Config {
	c := s.baseConfig()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if m := s.renewIfDue(); m.cert != nil {
			return m.cert, nil
		}
		return new(tls.Certificate), nil
	}
	// crypto/tls would verify the chain and a host name. verifyNode verifies the chain and the identity instead, for
	// every connection.
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		return s.current.Load().verifyNode(cs, node, s.cfg.Clock.Now())
	}
	return c
}

// verifyServer verifies the chain of a server, which must have sent a certificate.
func (m *tlsMaterial) verifyServer(cs tls.ConnectionState, now time.Time) ([][]*x509.Certificate, error) {
	if !cs.HandshakeComplete {
		return m.verify(cs.PeerCertificates, x509.ExtKeyUsageServerAuth, now)
	}

	// Package trust is checking an open connection again. Such a connection may outlive its certificate, so clamp now
	// to the certificate's validity period.
	leaf := cs.PeerCertificates[0]
	now = time.Unix(min(max(now.Unix(), leaf.NotBefore.Unix()), leaf.NotAfter.Unix()), 0)

	// A client does that every second, and the signature would be the greatest cost of an idle one.
	if last := m.rechecked.Load(); last != nil && (*last)[0][0].Equal(leaf) && !now.After(earliestExpiry((*last)[0])) {
		return *last, nil
	}
	chains, err := m.verify(cs.PeerCertificates, x509.ExtKeyUsageServerAuth, now)
	if err == nil {
		m.rechecked.Store(&chains)
	}
	return chains, err
}

// verifyNode verifies that a server is a node of our cluster, and has the name node unless that is empty.
func (m *tlsMaterial) verifyNode(cs tls.ConnectionState, node string, now time.Time) error {
	if len(cs.PeerCertificates) == 0 {
		return fmt.Errorf("%w: there is no certificate", ErrNoIdentity)
	}

	chains, err := m.verifyServer(cs, now)
	if err != nil {
		return err
	}

	id, err := PeerIdentity(cs)
	switch {
	case err != nil:
		return err
	case id.Role != RoleNode:
		return fmt.Errorf("%w: its role is %s, want node", ErrWrongPeer, id.Role)
	case m.verifyClusterName(id, rootOf(chains)) != nil:
		return m.verifyClusterName(id, rootOf(chains))
	case node != "" && id.Name != node:
		return fmt.Errorf("%w: of node %s, want %s", ErrWrongPeer, id.Name, node)
	}
	return nil
}

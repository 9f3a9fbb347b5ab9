package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// DerivedCluster is the cluster name in all certificates whose CA is derived from a cluster secret (see [Derive]). A
// fixed name is enough, because each cluster has its own secret, and so its own CA.
const DerivedCluster = "cluster-secret"

// selfIssuedBackdateBy is how far NotBefore is set in the past in self-issued certificates. They are often brand new,
// and a node whose clock is hours behind must still reach the others to learn that its clock is wrong.
const selfIssuedBackdateBy = 7 * 24 * time.Hour

// Derive returns the CA that has this key. Its certificate depends on nothing else, so all owners of the key get the
// same bytes without talking to each other. The certificate never expires (RFC 5280, section 4.1.2.5).
func Derive(key *ecdsa.PrivateKey) (*Authority, error) {
	public, err := key.PublicKey.Bytes()
	if err != nil {
		return nil, fmt.Errorf("derive the CA: %w", err)
	}
	id := sha256.Sum256(public)
	t := &x509.Certificate{
		SerialNumber: big.NewInt(1), SubjectKeyId: id[:20], // RFC 7093, method 1
		// Some TLS libraries look up an issuer by name alone, so two CAs need different names.
		Subject:   pkix.Name{Organization: []string{DerivedCluster}, CommonName: fmt.Sprintf("revokd CA %x", id[:8])},
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:  time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		IsCA:      true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}

	// Without a source of randomness, ECDSA signs deterministically (RFC 6979).
	der, err := x509.CreateCertificate(nil, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("derive the CA: %w", err)
	}
	a := &Authority{cluster: DerivedCluster, key: key, pem: pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: der})}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("derive the CA: %w", err)
	}
	return a, nil
}

// PEM returns the CA certificate.
func (a *Authority) PEM() []byte { return slices.Clone(a.pem) }

func rootOf(chains [][]*x509.Certificate) *x509.Certificate { return chains[0][len(chains[0])-1] }

// issueInMemory returns a certificate with a new key, which exists only in memory.
func (a *Authority) issueInMemory(r Request, now time.Time) (tls.Certificate, error) {
	t, err := a.template(r, now)
	if err != nil {
		return tls.Certificate{}, err
	}
	t.NotBefore = now.Add(-selfIssuedBackdateBy)

	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	cert, _, err := sign(t, a.cert, key.Public(), a.key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.Certificate{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}, nil
}

// SetDerived replaces the CAs that are derived from the cluster secret ([Config.Derived]). New connections use them at
// once. After an error the former ones stay in use. The list must not be empty.
func (s *Source) SetDerived(list []*Authority) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, err := s.buildMaterial(s.current.Load().files, list)
	if err != nil {
		return err
	}
	s.current.Store(m)
	return nil
}

// renewIfDue returns the current certificates and CAs. If the Source has issued its own certificate, and a third of
// that certificate's lifetime has passed, it first issues a new one. Checking on each use, unlike a timer, also works
// after a suspend or a jump of the clock.
func (s *Source) renewIfDue() *tlsMaterial {
	if m := s.current.Load(); !m.renewalDue(s.cfg.Clock.Now()) {
		return m
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.current.Load()
	if !m.renewalDue(s.cfg.Clock.Now()) { // another goroutine has renewed it while we waited for the lock
		return m
	}

	next, err := s.buildMaterial(m.files, m.derivedCAs)
	if err != nil {
		s.cfg.Logger.Error("the TLS certificate cannot be renewed; the former one stays in use", "error", err)
		return m
	}
	s.current.Store(next)
	return next
}

func (m *tlsMaterial) renewalDue(now time.Time) bool {
	age := now.Sub(m.selfIssuedAt)
	return !m.selfIssuedAt.IsZero() && (age < 0 || age >= m.notAfter.Sub(m.selfIssuedAt)/3)
}

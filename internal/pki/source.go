package pki

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/clock"
)

// Config configures a [Source]. Zero fields mean the defaults.
type Config struct {
	// CA has the trusted authorities in PEM. There can be several while one replaces another. Required.
	CA string
	// CAText has the authorities in place of a file. CA is then only their name in errors.
	CAText []byte
	// Cert has our certificate, and after it any intermediate ones. Key has its key. Set both or none. Without them the Source is only for clients, which then
	// send no certificate.
	Cert, Key string

	Clock    clock.Clock   // required: decides whether certificates are valid
	Interval time.Duration // interval at which Run checks the files; default 10 s
	Logger   hclog.Logger  // nil: no log
}

// Source makes TLS configurations from files and follows changes of the files.
type Source struct {
	cfg     Config
	mu      sync.Mutex // held while the files are read
	current atomic.Pointer[material]
}

// material is the content of the files at one time.
type material struct {
	files  [3][]byte // CA, Cert and Key as read
	roots  *x509.CertPool
	cert   *tls.Certificate // may be nil
	id     Identity
	server *tls.Config
	begin  time.Time // beginning of our certificate
	end    time.Time // the earliest end of our certificate and those up to the authority
}

// Load reads the files and checks them like [Source.Reload]. It starts no goroutine.
func Load(cfg Config) (*Source, error) {
	switch {
	case cfg.Clock == nil:
		return nil, fmt.Errorf("clock: %w: required", ErrInvalid)
	case cfg.CA == "":
		return nil, fmt.Errorf("CA file: %w: required", ErrInvalid)
	case (cfg.Cert == "") != (cfg.Key == ""):
		return nil, fmt.Errorf("certificate and key: %w: both or none", ErrInvalid)
	case cfg.Interval < 0:
		return nil, fmt.Errorf("interval: %w: must not be negative", ErrInvalid)
	}
	if cfg.Interval == 0 {
		cfg.Interval = 10 * time.Second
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

// NotAfter returns the earliest end of our certificate and the authorities that it needs. It is zero without a certificate.
func (s *Source) NotAfter() time.Time { return s.current.Load().end }

// Reload reads the files again and uses all of them or none. The error says why they were refused. Our certificate must match the key, come from an authority
// in CA, be valid now, and have the same identity as before. Existing connections do not change.
func (s *Source) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, err := s.read()
	if m != nil {
		s.current.Store(m)
	}
	return err
}

// Check reports whether [Source.Reload] would accept the current files. It changes nothing.
func (s *Source) Check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.read()
	return err
}

// read returns the content of the files, or nil if it has not changed.
func (s *Source) read() (*material, error) {
	files := [3][]byte{s.cfg.CAText}
	for i, path := range []string{s.cfg.CA, s.cfg.Cert, s.cfg.Key} {
		if path == "" || files[i] != nil {
			continue
		}
		b, err := readFile(path)
		if err != nil {
			return nil, err
		}
		files[i] = b
	}
	old := s.current.Load()
	if old != nil && slices.EqualFunc(old.files[:], files[:], bytes.Equal) {
		return nil, nil
	}
	m, err := s.parse(files)
	if err != nil {
		return nil, err
	}
	if old != nil && old.id != m.id {
		return nil, fmt.Errorf("%s: %w: the identity has changed from %s to %s, which needs a restart", s.cfg.Cert, ErrWrongPeer, old.id, m.id)
	}
	return m, nil
}

func (s *Source) parse(files [3][]byte) (*material, error) {
	m := &material{files: files, roots: x509.NewCertPool()}
	authorities, err := parseCerts(files[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.CA, err)
	}
	for _, c := range authorities {
		// A root certificate is trusted without a check of its signature, so it must be that of an authority.
		if !c.BasicConstraintsValid || !c.IsCA {
			return nil, fmt.Errorf("%s: %w: the file has a certificate that does not belong to an authority", s.cfg.CA, ErrFile)
		}
		m.roots.AddCert(c)
	}
	if s.cfg.Cert == "" {
		return m, nil
	}
	chain, err := parseCerts(files[1])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.Cert, err)
	}
	pair, err := tls.X509KeyPair(files[1], files[2])
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w: %w", s.cfg.Cert, s.cfg.Key, ErrFile, err)
	}
	m.cert = &pair
	if m.id, err = identityOf(chain[0]); err != nil {
		return nil, fmt.Errorf("%s: %w", s.cfg.Cert, err)
	}
	uses := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if m.id.Role == RoleNode {
		uses = append(uses, x509.ExtKeyUsageServerAuth)
	}
	m.begin = chain[0].NotBefore
	for _, use := range uses { // Verify would accept any use in a list
		verified, err := m.verify(chain, use, s.cfg.Clock.Now())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.cfg.Cert, err)
		}
		m.end = firstEnd(verified[0])
	}
	m.server = s.config()
	m.server.NextProtos = httpProtocols
	m.server.Certificates = []tls.Certificate{pair}
	m.server.ClientAuth = tls.VerifyClientCertIfGiven
	m.server.ClientCAs = m.roots
	m.server.VerifyConnection = m.acceptClient
	return m, nil
}

func firstEnd(chain []*x509.Certificate) time.Time {
	end := chain[0].NotAfter
	for _, c := range chain[1:] {
		if c.NotAfter.Before(end) {
			end = c.NotAfter
		}
	}
	return end
}

// verify checks that the first certificate in a list comes from a trusted authority.
func (m *material) verify(list []*x509.Certificate, use x509.ExtKeyUsage, now time.Time) ([][]*x509.Certificate, error) {
	between := x509.NewCertPool()
	for _, c := range list[1:] {
		between.AddCert(c)
	}
	chains, err := list[0].Verify(x509.VerifyOptions{
		Roots: m.roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{use},
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUntrusted, err)
	}
	return chains, nil
}

// Run follows the files until ctx ends. It logs which files it has loaded or refused, and when a certificate is about to expire.
func (s *Source) Run(ctx context.Context) error {
	tick := time.NewTicker(s.cfg.Interval)
	defer tick.Stop()
	refused, warned := "", -1
	for {
		warned = s.warnOfEnd(warned)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		before := s.current.Load()
		err := s.Reload()
		switch {
		case err != nil && err.Error() != refused: // log each reason once
			refused = err.Error()
			s.cfg.Logger.Error("the TLS files cannot be used; the former ones stay in use", "error", err)
		case err == nil:
			refused = ""
			if s.current.Load() != before {
				s.cfg.Logger.Info("new TLS files are in use", "not_after", s.NotAfter().UTC().Format(time.RFC3339))
			}
		}
	}
}

// warnOfEnd warns once a day in the last tenth of our certificate's life, but for at most thirty days. It takes and returns the number of days that were left at the last warning.
func (s *Source) warnOfEnd(warned int) int {
	const day = 24 * time.Hour
	m := s.current.Load()
	if m.cert == nil {
		return -1
	}
	left := m.end.Sub(s.cfg.Clock.Now())
	if left > min(m.end.Sub(m.begin)/10, 30*day) {
		return -1
	}
	days := max(0, int(left/day))
	if days != warned {
		s.cfg.Logger.Warn("the TLS certificate is about to expire or has expired. After that nobody can connect", "not_after", m.end.UTC().Format(time.RFC3339))
	}
	return days
}

// httpProtocols are the protocols that a server offers. The transport of a client adds its own.
var httpProtocols = []string{"h2", "http/1.1"}

// config returns the settings that servers and clients share.
func (s *Source) config() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, Time: s.cfg.Clock.Now, SessionTicketsDisabled: true}
}

// ServerConfig returns the configuration of an HTTP server. A client may send a certificate. The handshake fails if that is not from our cluster. The configuration follows the
// files. It needs Cert.
func (s *Source) ServerConfig() *tls.Config {
	c := s.config()
	c.NextProtos = httpProtocols
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		m := s.current.Load()
		if m.server == nil {
			return nil, fmt.Errorf("certificate: %w: a server needs one", ErrInvalid)
		}
		return m.server, nil
	}
	return c
}

// acceptClient checks the identity in a certificate whose chain has been verified.
func (m *material) acceptClient(cs tls.ConnectionState) error {
	if len(cs.PeerCertificates) == 0 {
		return nil
	}
	id, err := PeerIdentity(cs)
	if err != nil {
		return err
	}
	if id.Cluster != m.id.Cluster {
		return fmt.Errorf("%w: of cluster %s, want %s", ErrWrongPeer, id.Cluster, m.id.Cluster)
	}
	return nil
}

// ClientConfig returns the configuration for calls to the node with this name, or to any node if the name is empty. It follows the files, and sends our
// certificate if there is one. The node is recognised by its identity, so the address does not matter.
func (s *Source) ClientConfig(node string) *tls.Config {
	c := s.config()
	c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if m := s.current.Load(); m.cert != nil {
			return m.cert, nil
		}
		return new(tls.Certificate), nil
	}
	// The library would verify the chain and a host name. acceptNode verifies the chain and the identity instead, for every connection.
	c.InsecureSkipVerify = true
	c.VerifyConnection = func(cs tls.ConnectionState) error {
		return s.current.Load().acceptNode(cs, node, s.cfg.Clock.Now())
	}
	return c
}

func (m *material) acceptNode(cs tls.ConnectionState, node string, now time.Time) error {
	if len(cs.PeerCertificates) == 0 {
		return fmt.Errorf("%w: there is no certificate", ErrNoIdentity)
	}
	if _, err := m.verify(cs.PeerCertificates, x509.ExtKeyUsageServerAuth, now); err != nil {
		return err
	}
	id, err := PeerIdentity(cs)
	switch {
	case err != nil:
		return err
	case id.Role != RoleNode:
		return fmt.Errorf("%w: its role is %s, want node", ErrWrongPeer, id.Role)
	case m.cert != nil && id.Cluster != m.id.Cluster:
		return fmt.Errorf("%w: of cluster %s, want %s", ErrWrongPeer, id.Cluster, m.id.Cluster)
	case node != "" && id.Name != node:
		return fmt.Errorf("%w: of node %s, want %s", ErrWrongPeer, id.Name, node)
	}
	return nil
}

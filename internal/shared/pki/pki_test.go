package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"io"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/modetest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

var noon = time.Date(2026, 11, 25, 12, 0, 0, 0, time.UTC)

// Names for the argument force of Create and Issue.
const keepExisting, overwrite = false, true

func createCA(t testing.TB, dir, cluster string) *Authority {
	t.Helper()
	a, err := Create(dir, cluster, 0, keepExisting, noon)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func issue(t testing.TB, a *Authority, dir string, r Request) Issued {
	t.Helper()
	out, err := a.Issue(dir, r, keepExisting, noon)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func loadSource(t testing.TB, i Issued, now *clocktest.Fake) *Source {
	t.Helper()
	s, err := Load(Config{CA: i.Root, Cert: i.Cert, Key: i.Key, Clock: now})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// customCert signs a certificate for node n1 of the cluster prod, after change has modified its template. With a nil
// parent it is self-signed.
func customCert(
	t testing.TB, parent *x509.Certificate, by *ecdsa.PrivateKey, change func(*x509.Certificate),
) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "n1"}, NotBefore: noon.Add(-time.Hour),
		NotAfter: noon.Add(time.Hour),
		URIs:     uris(t, "revokd://prod/node/n1"),
		KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}

	change(c)
	if parent == nil {
		parent, by = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, by)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func uris(t testing.TB, list ...string) (out []*url.URL) {
	t.Helper()
	for _, s := range list {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, u)
	}
	return out
}

// handshakeResult has the errors and the connection states of both sides.
type handshakeResult struct {
	serverErr, clientErr error
	atServer, atClient   tls.ConnectionState
}

// connect makes a TLS connection over loopback, and closes it again.
func connect(t testing.TB, server, client *tls.Config) (l handshakeResult) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	var served sync.WaitGroup
	served.Go(func() {
		raw, err := ln.Accept()
		if err != nil {
			l.serverErr = err
			return
		}
		c := tls.Server(raw, server)
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		l.serverErr = c.Handshake()
		if l.serverErr == nil {
			l.atServer = c.ConnectionState()
			_, l.serverErr = c.Write([]byte("x"))
		}
	})

	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	c := tls.Client(raw, client)
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	l.clientErr = c.Handshake()
	if l.clientErr == nil {
		l.atClient = c.ConnectionState()
		// In TLS 1.3 the server judges the client after the client's handshake is done.
		_, l.clientErr = io.ReadFull(c, make([]byte, 1))
	}
	c.Close()
	served.Wait()
	return l
}

func certName(role Role) string { return strings.ReplaceAll(string(role), "+", "-") }

// ParseRole accepts the roles of clients, and of combinations only subscriber with writer. In the table, "" means
// ErrInvalid.
func TestParseRoleAcceptsOnlyClientRoles(t *testing.T) {
	for text, want := range map[string]Role{
		"reader":                   RoleReader,
		"writer":                   RoleWriter,
		"subscriber,writer":        RoleSubscriberWriter,
		"writer,subscriber":        RoleSubscriberWriter,
		"subscriber+writer":        RoleSubscriberWriter,
		"admin":                    RoleAdmin,
		"node":                     "",
		"":                         "",
		"writer,writer":            "",
		"admin,writer":             "",
		"reader,writer":            "",
		"subscriber,writer,reader": "",
		",writer":                  "",
	} {
		r, err := ParseRole(text)
		if r != want || (want == "") != errors.Is(err, ErrInvalid) {
			t.Errorf("ParseRole(%q) = %q, %v; want %q", text, r, err, want)
		}
	}
}

// A role includes only itself, except that subscriber+writer also includes its two parts.
func TestRoleHasOnlyItselfAndItsParts(t *testing.T) {
	for _, tt := range []struct {
		role, other Role
		want        bool
	}{
		{RoleSubscriberWriter, RoleWriter, true},
		{RoleSubscriberWriter, RoleSubscriber, true},
		{RoleSubscriberWriter, RoleAdmin, false},
		{RoleSubscriberWriter, RoleReader, false},
		{RoleWriter, RoleSubscriberWriter, false},
		{RoleAdmin, RoleWriter, false},
		{RoleAdmin, RoleAdmin, true},
	} {
		if got := tt.role.Has(tt.other); got != tt.want {
			t.Errorf("%s.Has(%s) = %t, want %t", tt.role, tt.other, got, tt.want)
		}
	}
}

// After a TLS 1.3 handshake, each side knows the identity in the other's certificate. A client may have any role or no
// certificate, and may verify the node by its host names instead. A server must have a certificate.
func TestHandshakeIdentifiesBothSides(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	a := createCA(t, dir, "prod")
	n1 := loadSource(t, issue(t, a, dir, Request{Role: RoleNode, Name: "n1"}), now)
	n2 := loadSource(t,
		issue(t, a, dir, Request{Role: RoleNode, Name: "n2", Hosts: []string{"n2.example", "192.0.2.2"}}), now)
	for _, role := range ClientRoles() {
		issue(t, a, dir, Request{Role: role, Name: certName(role)})
	}
	bare, err := Load(Config{CA: filepath.Join(dir, AuthorityCert), Clock: now})
	if err != nil {
		t.Fatal(err)
	}

	// A node dials any node, or one by name.
	for _, node := range []string{"", "n2"} {
		l := connect(t, n2.ServerConfig(), n1.ClientConfig(node))
		if l.serverErr != nil || l.clientErr != nil {
			t.Fatalf("handshake with ClientConfig(%q): errors %v and %v, want none", node, l.serverErr, l.clientErr)
		}
		if id, err := PeerIdentity(l.atServer); err != nil || id != (Identity{"prod", RoleNode, "n1"}) {
			t.Errorf("PeerIdentity at the server = %v, %v; want node n1", id, err)
		}
		if id, err := PeerIdentity(l.atClient); err != nil || id != n2.Identity() {
			t.Errorf("PeerIdentity at the client = %v, %v; want node n2", id, err)
		}
		if l.atServer.Version != tls.VersionTLS13 || len(l.atServer.VerifiedChains) == 0 {
			t.Errorf("the server has version %x and %d verified chains, want TLS 1.3 and a chain",
				l.atServer.Version, len(l.atServer.VerifiedChains))
		}
	}

	// Clients of every role can connect.
	for _, role := range ClientRoles() {
		s, err := Load(Config{
			CA: filepath.Join(dir, AuthorityCert), Cert: filepath.Join(dir, certName(role)+".crt"),
			Key: filepath.Join(dir, certName(role)+".key"), Clock: now,
		})
		if err != nil {
			t.Fatal(err)
		}
		l := connect(t, n2.ServerConfig(), s.ClientConfig(""))
		if id, err := PeerIdentity(l.atServer); l.serverErr != nil || l.clientErr != nil || err != nil ||
			id.Role != role {
			t.Errorf("handshake errors %v and %v, PeerIdentity() = %v, %v; want the role %s",
				l.serverErr, l.clientErr, id, err, role)
		}
	}

	// A client without a certificate can connect, but has no identity.
	l := connect(t, n2.ServerConfig(), bare.ClientConfig(""))
	if _, err := PeerIdentity(l.atServer); l.serverErr != nil || l.clientErr != nil || !errors.Is(err, ErrNoIdentity) {
		t.Errorf("handshake errors %v and %v, PeerIdentity() = %v; want only ErrNoIdentity",
			l.serverErr, l.clientErr, err)
	}
	if bare.Identity() != (Identity{}) || !bare.NotAfter().IsZero() {
		t.Errorf("without a certificate Identity() = %v and NotAfter() = %v, want zero",
			bare.Identity(), bare.NotAfter())
	}

	// An ordinary TLS client can verify the node's names and addresses.
	for _, name := range []string{"n2.example", "192.0.2.2", "localhost", "127.0.0.1"} {
		client := &tls.Config{RootCAs: rootsOf(t, a), ServerName: name, Time: now.Now}
		if l := connect(t, n2.ServerConfig(), client); l.clientErr != nil {
			t.Errorf("handshake with ServerName %s = %v, want nil", name, l.clientErr)
		}
	}

	// A server needs a certificate.
	if l := connect(t, bare.ServerConfig(), n1.ClientConfig("")); !errors.Is(l.serverErr, ErrInvalid) {
		t.Errorf("handshake of a server without a certificate = %v, want ErrInvalid", l.serverErr)
	}
}

func rootsOf(t testing.TB, a *Authority) *x509.CertPool {
	t.Helper()
	p := x509.NewCertPool()
	p.AddCert(a.cert)
	return p
}

// The remembered result of checking an open connection again applies to no other certificate and no other name.
func TestRecheckIsRememberedForOneCertificate(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	a := createCA(t, dir, "prod")
	other := createCA(t, t.TempDir(), "prod")
	n1 := loadSource(t, issue(t, a, dir, Request{Role: RoleNode, Name: "n1"}), now)
	stranger := loadSource(t, issue(t, other, t.TempDir(), Request{Role: RoleNode, Name: "n1"}), now)

	for range 2 {
		for _, test := range []struct {
			server *Source
			name   string
			want   bool
		}{{n1, "n1", true}, {n1, "n1", true}, {n1, "n2", false}, {stranger, "n1", false}} {
			open := connect(t, test.server.ServerConfig(), test.server.ClientConfig("n1")).atClient
			if err := n1.ClientConfig(test.name).VerifyConnection(open); (err == nil) != test.want {
				t.Errorf("VerifyConnection as %s, with our CA: %t = %v", test.name, test.server == n1, err)
			}
		}
	}
}

// A node refuses an untrusted certificate or a wrong identity, both from a server that it dials and from a client.
func TestHandshakeRefusesBadCertificates(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	a := createCA(t, dir, "prod")
	other := createCA(t, t.TempDir(), "prod") // another CA with the same cluster name
	n1 := loadSource(t, issue(t, a, dir, Request{Role: RoleNode, Name: "n1"}), now)

	// Our CA allows no intermediate CAs. Make one anyway, and a certificate from it.
	intermediate := customCert(t, a.cert, a.key, func(c *x509.Certificate) {
		c.IsCA, c.KeyUsage, c.URIs = true, x509.KeyUsageCertSign, nil
	})
	intermediateCA, err := x509.ParseCertificate(intermediate.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	fromIntermediate := customCert(t, intermediateCA, intermediate.PrivateKey.(*ecdsa.PrivateKey),
		func(*x509.Certificate) {})
	fromIntermediate.Certificate = append(fromIntermediate.Certificate, intermediate.Certificate[0])

	sign := func(change func(*x509.Certificate)) tls.Certificate { return customCert(t, a.cert, a.key, change) }
	withURIs := func(list ...string) tls.Certificate {
		return sign(func(c *x509.Certificate) { c.URIs = uris(t, list...) })
	}
	for name, c := range map[string]struct {
		cert               tls.Certificate
		asServer, asClient error // n1's error if a server shows cert, and if a client does
	}{
		"good": {sign(func(*x509.Certificate) {}), nil, nil},
		"expired": {sign(func(c *x509.Certificate) {
			c.NotAfter = noon.Add(-time.Second)
		}), ErrUntrusted, errAny},
		"not yet valid": {sign(func(c *x509.Certificate) {
			c.NotBefore = noon.Add(time.Second)
		}), ErrUntrusted, errAny},
		"another authority": {customCert(t, other.cert, other.key, func(*x509.Certificate) {}), ErrUntrusted, errAny},
		"self-signed":       {customCert(t, nil, nil, func(*x509.Certificate) {}), ErrUntrusted, errAny},
		"self-signed authority": {customCert(t, nil, nil, func(c *x509.Certificate) {
			c.IsCA, c.KeyUsage = true, x509.KeyUsageCertSign|x509.KeyUsageDigitalSignature
		}), ErrUntrusted, errAny},
		"from an authority below ours": {fromIntermediate, ErrUntrusted, errAny},
		"another cluster":              {withURIs("revokd://test/node/n1"), ErrWrongPeer, ErrWrongPeer},
		"another node":                 {withURIs("revokd://prod/node/n2"), ErrWrongPeer, nil},
		"writer":                       {withURIs("revokd://prod/writer/n1"), ErrWrongPeer, nil},
		"unknown role":                 {withURIs("revokd://prod/root/n1"), ErrNoIdentity, ErrNoIdentity},
		"no role":                      {withURIs("revokd://prod//n1"), ErrNoIdentity, ErrNoIdentity},
		"no identity":                  {withURIs("spiffe://prod/node/n1"), ErrNoIdentity, ErrNoIdentity},
		"names only": {sign(func(c *x509.Certificate) {
			c.URIs, c.DNSNames = nil, []string{"n1"}
		}), ErrNoIdentity, ErrNoIdentity},
		"two identities": {
			withURIs("revokd://prod/node/n1", "revokd://prod/admin/n1"), ErrNoIdentity, ErrNoIdentity,
		},
		"one of revokd and another": {withURIs("spiffe://prod/n1", "revokd://prod/node/n1"), nil, nil},

		"for clients only": {sign(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), ErrUntrusted, nil},
		"for servers only": {sign(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }), nil, errAny},
	} {
		server := &tls.Config{Certificates: []tls.Certificate{c.cert}}
		if l := connect(t, server, n1.ClientConfig("n1")); !matchesError(l.clientErr, c.asServer) {
			t.Errorf("%s: handshake with such a server = %v, want %v", name, l.clientErr, c.asServer)
		}

		client := &tls.Config{
			InsecureSkipVerify:   true,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &c.cert, nil },
		}
		l := connect(t, n1.ServerConfig(), client)
		clientAccepted, wantAccepted := l.clientErr == nil, c.asClient == nil
		if !matchesError(l.serverErr, c.asClient) || clientAccepted != wantAccepted {
			t.Errorf("%s: handshake with such a client = %v, want %v; the client got %v",
				name, l.serverErr, c.asClient, l.clientErr)
		}
	}
}

// errAny stands for any error, where crypto/tls refuses a certificate before our own checks run.
var errAny = errors.New("any")

func matchesError(err, want error) bool {
	if want == errAny {
		return err != nil
	}
	return errors.Is(err, want)
}

// Neither a server nor a client accepts TLS 1.2.
func TestHandshakeRefusesTLS12(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	n := loadSource(t, issue(t, createCA(t, dir, "prod"), dir, Request{Role: RoleNode, Name: "n1"}), now)
	old := func(c *tls.Config) *tls.Config {
		c.MinVersion, c.MaxVersion = 0, tls.VersionTLS12
		return c
	}

	l := connect(t, n.ServerConfig(), old(n.ClientConfig("")))
	if l.clientErr == nil || !strings.Contains(l.clientErr.Error(), "protocol version") {
		t.Errorf("handshake of a TLS 1.2 client = %v, want an error about the protocol version", l.clientErr)
	}

	pair := *n.current.Load().cert
	l = connect(t, old(&tls.Config{Certificates: []tls.Certificate{pair}}), n.ClientConfig(""))
	if l.clientErr == nil || !strings.Contains(l.clientErr.Error(), "protocol version") {
		t.Errorf("handshake with a TLS 1.2 server = %v, want an error about the protocol version", l.clientErr)
	}
}

// TLS sessions are never resumed, because a resumed session could outlive its certificate.
func TestTLSSessionsAreNotResumed(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	n := loadSource(t, issue(t, createCA(t, dir, "prod"), dir, Request{Role: RoleNode, Name: "n1"}), now)
	c := n.ClientConfig("")
	c.ClientSessionCache = tls.NewLRUClientSessionCache(4)
	c.ServerName = "n1"
	for i := range 3 {
		if l := connect(t, n.ServerConfig(), c); l.clientErr != nil || l.atServer.DidResume {
			t.Fatalf("handshake %d = %v with DidResume %t, want nil and false", i+1, l.clientErr, l.atServer.DidResume)
		}
	}
}

// Only a URI of exactly the form revokd://cluster/role/name is an identity. In the table, {} means an error.
func TestIdentityURIMustBeCanonical(t *testing.T) {
	for uri, want := range map[string]Identity{
		"revokd://prod/node/n1":         {"prod", RoleNode, "n1"},
		"revokd://p-1/writer/Login.App": {"p-1", RoleWriter, "Login.App"},
		"revokd://prod/node/":           {},
		"revokd://prod/node":            {},
		"revokd://prod/node/n1/":        {},
		"revokd://prod/node/n1/x":       {},
		"revokd://prod/node/..":         {},
		"revokd://prod/node/n%31":       {},
		"revokd://prod/node/n1?x":       {},
		"revokd://prod/node/n1#x":       {},
		"revokd://u@prod/node/n1":       {},
		"revokd://prod:1/node/n1":       {},
		"revokd://Prod/node/n1":         {},
		"revokd:///node/n1":             {},
		"revokd:prod/node/n1":           {},
		"revokd://prod/Node/n1":         {},
	} {
		id, err := identityOf(&x509.Certificate{URIs: uris(t, uri)})
		if id != want || (err == nil) != (want != Identity{}) {
			t.Errorf("identityOf(%s) = %#v, %v; want %#v", uri, id, err, want)
		}
		if err == nil && id.String() != uri {
			t.Errorf("String() = %s, want %s", id, uri)
		}
	}
}

// The certificates of a CA, its nodes and its clients have the right uses, hosts and lifetimes, and are in private
// files.
func TestCreateAndIssueWriteExpectedCertificates(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "ca")
	a := createCA(t, dir, "prod")

	// The CA's constraints are critical, so that no verifier may ignore them.
	for _, oid := range []asn1.ObjectIdentifier{{2, 5, 29, 19}, {2, 5, 29, 15}} { // basic constraints, key usage
		found := false
		for _, e := range a.cert.Extensions {
			found = found || e.Id.Equal(oid) && e.Critical
		}
		if !found {
			t.Errorf("the CA's extension %v is missing or not critical, want critical", oid)
		}
	}
	if key, ok := a.cert.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		t.Errorf("the CA's key is a %T, want ECDSA with P-256", a.cert.PublicKey)
	}
	if !a.cert.IsCA || a.cert.MaxPathLen != 0 || !a.cert.NotAfter.Equal(noon.Add(AuthorityLifetime)) {
		t.Errorf("the CA has IsCA %t, MaxPathLen %d and NotAfter %v, want true, 0 and ten years",
			a.cert.IsCA, a.cert.MaxPathLen, a.cert.NotAfter)
	}

	// Open reads the same CA back.
	again, err := Open(dir)
	if err != nil || again.Cluster() != "prod" || !again.cert.Equal(a.cert) {
		t.Fatalf("Open() = %v, %v; want the CA that was created", again, err)
	}

	// Nodes are servers and clients, with normalized hosts and random serial numbers.
	serials := map[string]bool{}
	for _, name := range []string{"n1", "n2", "n3"} {
		hosts := []string{"N.Example", "*.n.example", "2001:db8::1", "::ffff:192.0.2.1"}
		out := issue(t, again, dir, Request{Role: RoleNode, Name: name, Hosts: hosts})
		d, err := Describe(out.Cert)
		if err != nil || len(d) != 1 {
			t.Fatalf("Describe(%s) = %v, %v; want one certificate", name, d, err)
		}
		const wantHosts = "localhost n.example *.n.example 127.0.0.1 ::1 2001:db8::1 192.0.2.1"
		if got := strings.Join(d[0].Hosts, " "); got != wantHosts {
			t.Errorf("Describe(%s) has the hosts %q, want %q", name, got, wantHosts)
		}
		if !d[0].Server || !d[0].Client || d[0].Authority || *d[0].Identity != out.Identity ||
			!d[0].NotAfter.Equal(noon.Add(CertificateLifetime)) {
			t.Errorf("Describe(%s) = %+v, want a server and client certificate of %v for a year",
				name, d[0], out.Identity)
		}
		if n, ok := new(big.Int).SetString(d[0].Serial, 16); !ok || n.BitLen() > 129 || n.BitLen() < 64 ||
			serials[d[0].Serial] {
			t.Errorf("Describe(%s) has the serial number %s, want a unique one of 64 to 129 bits", name, d[0].Serial)
		}
		serials[d[0].Serial] = true
	}

	// A client cannot act as a server, and gets a copy of the CA certificate.
	out := issue(t, again, filepath.Join(dir, "clients"), Request{Role: RoleWriter, Name: "login", Lifetime: time.Hour})
	d, err := Describe(out.Cert)
	if err != nil || d[0].Server || !d[0].Client || len(d[0].Hosts) != 0 || !d[0].NotAfter.Equal(noon.Add(time.Hour)) {
		t.Errorf("Describe(client) = %+v, %v; want a client certificate without hosts for an hour", d, err)
	}
	root, err := Describe(out.Root)
	if err != nil || !root[0].Authority || root[0].Identity != nil {
		t.Errorf("Describe(CA) = %+v, %v; want a CA without an identity", root, err)
	}
	if _, err := Describe(out.Key); !errors.Is(err, ErrFile) {
		t.Errorf("Describe(key file) = %v, want ErrFile", err)
	}

	// Only the owner can read the files and directories.
	err = filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		want := os.FileMode(0o600)
		if e.IsDir() {
			want = 0o700
		}
		if err == nil && !modetest.Has(info, want) {
			t.Errorf("%s has mode %v, want %v", path, info.Mode(), want)
		}
		return err
	})
	if err != nil {
		t.Errorf("WalkDir() = %v, want nil", err)
	}
}

// Renew replaces the certificates of its own CA in a directory tree, and keeps their keys, hosts and lifetimes, but
// never beyond the CA's expiry. It renews a certificate of another CA only if that certificate's owner trusts both.
func TestRenewKeepsKeysHostsAndLifetimes(t *testing.T) {
	dir := t.TempDir()
	a, other := createCA(t, filepath.Join(dir, "ca"), "prod"), createCA(t, filepath.Join(t.TempDir(), "ca"), "prod")
	node := issue(t, a, filepath.Join(dir, "nodes", "n1"),
		Request{Role: RoleNode, Name: "n1", Hosts: []string{"n.example"}})
	client := issue(t, a, dir, Request{Role: RoleWriter, Name: "login", Lifetime: 24 * time.Hour})
	theirs := issue(t, other, filepath.Join(dir, "theirs"), Request{Role: RoleNode, Name: "n1"})
	// Renew must skip a file that only has the name of a certificate.
	if err := os.WriteFile(filepath.Join(dir, "notes.crt"), []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	before, foreign := readText(t, node.Cert), readText(t, theirs.Cert)

	// lifetimes lists the name and the remaining lifetime of each renewed certificate.
	lifetimes := func(now time.Time, list []Renewed, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		var out []string
		for _, r := range list {
			out = append(out, r.Identity.Name+" "+r.NotAfter.Sub(now).String())
			// Loading fails unless the certificate matches the existing key and the CA.
			loadSource(t,
				Issued{
					Cert: r.Cert, Key: strings.TrimSuffix(r.Cert, ".crt") + ".key",
					Root: filepath.Join(filepath.Dir(r.Cert), AuthorityCert),
				}, clocktest.New(now))
		}
		return strings.Join(out, ", ")
	}

	// Each certificate gets its former lifetime again: a day for the client, and the default of a year (8760h) for n1.
	later := noon.Add(300 * 24 * time.Hour)
	list, err := a.Renew(dir, 0, later)
	if got := lifetimes(later, list, err); got != "login 24h0m0s, n1 8760h0m0s" {
		t.Errorf("Renew() = %q, want login for 24h and n1 for 8760h", got)
	}
	if d, err := Describe(node.Cert); err != nil ||
		strings.Join(d[0].Hosts, " ") != "localhost n.example 127.0.0.1 ::1" || readText(t, node.Cert) == before {
		t.Errorf("Describe(n1) = %+v, %v; want a new certificate with the same hosts", d, err)
	}
	if readText(t, theirs.Cert) != foreign {
		t.Error("Renew replaced a certificate of another CA, want it unchanged")
	}

	// No certificate outlives the CA.
	later = a.NotAfter().Add(-time.Hour)
	list, err = a.Renew(dir, 0, later)
	if got := lifetimes(later, list, err); got != "login 1h0m0s, n1 1h0m0s" {
		t.Errorf("Renew an hour before the CA expires = %q, want login and n1 for 1h", got)
	}
	if list, err := a.Renew(dir, 0, a.NotAfter()); !errors.Is(err, ErrInvalid) {
		t.Errorf("Renew with an expired CA = %v, %v; want ErrInvalid", list, err)
	}

	// Another CA takes over a certificate whose ca.crt contains that CA too.
	if err := os.WriteFile(client.Root, append(append([]byte{}, a.pem...), other.pem...), 0o600); err != nil {
		t.Fatal(err)
	}
	list, err = other.Renew(dir, time.Hour, noon)
	if got := lifetimes(noon, list, err); got != "login 1h0m0s, n1 1h0m0s" || list[1].Cert != theirs.Cert {
		t.Errorf("Renew by the other CA = %q (%v), want login and its own n1 for 1h", got, list)
	}
}

// Invalid names, roles, lifetimes and hosts give ErrInvalid, and Issue then writes no file.
func TestCreateAndIssueRefuseInvalidArguments(t *testing.T) {
	dir := t.TempDir()
	for _, cluster := range []string{"", "Prod", "a.b", "-a", "a-", "a b", strings.Repeat("a", 64)} {
		if _, err := Create(dir, cluster, 0, keepExisting, noon); !errors.Is(err, ErrInvalid) {
			t.Errorf("Create(cluster %q) = %v, want ErrInvalid", cluster, err)
		}
	}
	if _, err := Create(dir, "prod", -1, keepExisting, noon); !errors.Is(err, ErrInvalid) {
		t.Errorf("Create(negative lifetime) = %v, want ErrInvalid", err)
	}

	a := createCA(t, dir, "prod")
	out := t.TempDir()
	for name, r := range map[string]Request{
		"no name":             {Role: RoleNode},
		"name is a path":      {Role: RoleNode, Name: "../n1"},
		"leading dot":         {Role: RoleNode, Name: ".n1"},
		"name of the CA":      {Role: RoleNode, Name: "CA"},
		"unknown role":        {Role: "root", Name: "n1"},
		"no role":             {Name: "n1"},
		"negative lifetime":   {Role: RoleNode, Name: "n1", Lifetime: -1},
		"outlives the CA":     {Role: RoleNode, Name: "n1", Lifetime: AuthorityLifetime + 1},
		"client with hosts":   {Role: RoleReader, Name: "n1", Hosts: []string{"a"}},
		"host with port":      {Role: RoleNode, Name: "n1", Hosts: []string{"a:1"}},
		"empty host":          {Role: RoleNode, Name: "n1", Hosts: []string{""}},
		"all interfaces":      {Role: RoleNode, Name: "n1", Hosts: []string{"0.0.0.0"}},
		"address with a zone": {Role: RoleNode, Name: "n1", Hosts: []string{"fe80::1%eth0"}},
		"star in the middle":  {Role: RoleNode, Name: "n1", Hosts: []string{"a.*.b"}},
	} {
		if _, err := a.Issue(out, r, overwrite, noon); !errors.Is(err, ErrInvalid) {
			t.Errorf("Issue(%s) = %v, want ErrInvalid", name, err)
		}
	}
	if left, err := os.ReadDir(out); err != nil || len(left) != 0 {
		t.Errorf("ReadDir after the refused calls = %v, %v; want no files", left, err)
	}
}

func readText(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Create and Issue replace existing files only with force.
func TestFilesAreOverwrittenOnlyWithForce(t *testing.T) {
	dir := t.TempDir()
	a := createCA(t, dir, "prod")
	n1 := issue(t, a, dir, Request{Role: RoleNode, Name: "n1"})
	type files struct{ caCert, caKey, cert, key string }
	contents := func() files {
		return files{
			caCert: readText(t, n1.Root), caKey: readText(t, filepath.Join(dir, AuthorityKey)),
			cert: readText(t, n1.Cert), key: readText(t, n1.Key),
		}
	}

	// Without force, each of these calls fails and changes nothing.
	before := contents()
	if _, err := Create(dir, "prod", 0, keepExisting, noon); !errors.Is(err, os.ErrExist) {
		t.Errorf("Create over an existing CA = %v, want ErrExist", err)
	}
	if _, err := a.Issue(dir, Request{Role: RoleReader, Name: "n1"}, keepExisting, noon); !errors.Is(err, os.ErrExist) {
		t.Errorf("Issue over an existing certificate = %v, want ErrExist", err)
	}
	other := createCA(t, t.TempDir(), "prod")
	_, err := other.Issue(dir, Request{Role: RoleNode, Name: "n2"}, keepExisting, noon)
	if !errors.Is(err, os.ErrExist) {
		t.Errorf("Issue into the directory of another CA = %v, want ErrExist", err)
	}
	if contents() != before {
		t.Error("the refused calls changed a file, want all unchanged")
	}
	if _, err := os.Stat(filepath.Join(dir, "n2.crt")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat(n2.crt) after the refused Issue = %v, want ErrNotExist", err)
	}

	// With force a certificate is renewed, with a new key.
	if _, err := a.Issue(dir, Request{Role: RoleNode, Name: "n1"}, overwrite, noon); err != nil {
		t.Fatal(err)
	}
	after := contents()
	if after.caCert != before.caCert || after.caKey != before.caKey ||
		after.cert == before.cert || after.key == before.key {
		t.Error("Issue with force changed the wrong files, want a new n1.crt and n1.key, and the same CA files")
	}
	loadSource(t, n1, clocktest.New(noon)) // fails unless the new certificate matches the new key

	// An interrupted call leaves a key without a certificate. The next call reuses that key.
	if err := os.Remove(n1.Cert); err != nil {
		t.Fatal(err)
	}
	issue(t, a, dir, Request{Role: RoleNode, Name: "n1"})
	if readText(t, n1.Key) != after.key {
		t.Error("Issue replaced a key without a certificate, want it reused")
	}
	if err := os.Remove(n1.Root); err != nil {
		t.Fatal(err)
	}
	if a, err := Create(dir, "prod", 0, keepExisting, noon); err != nil {
		t.Errorf("Create with only ca.key present = %v, want nil", err)
	} else {
		issue(t, a, t.TempDir(), Request{Role: RoleNode, Name: "n1"})
	}

	// A key file with unknown content is not overwritten either.
	stray := filepath.Join(dir, "n3.key")
	if err := os.WriteFile(stray, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Issue(dir, Request{Role: RoleNode, Name: "n3"}, keepExisting, noon); err == nil ||
		readText(t, stray) != "mine" {
		t.Errorf("Issue over a malformed key file = %v, want an error and the file unchanged", err)
	}

	// A bundle that has our authority among others is left alone.
	bundle := readText(t, filepath.Join(dir, AuthorityCert)) + string(other.pem)
	to := t.TempDir()
	if err := os.WriteFile(filepath.Join(to, AuthorityCert), []byte(bundle), 0o600); err != nil {
		t.Fatal(err)
	}
	issue(t, other, to, Request{Role: RoleNode, Name: "n1"})
	if readText(t, filepath.Join(to, AuthorityCert)) != bundle {
		t.Error("Issue replaced a bundle that contains its CA, want it unchanged")
	}
}

// Open needs a CA certificate and its key. Its errors never quote the key.
func TestOpenRefusesUnusableFiles(t *testing.T) {
	dir := t.TempDir()
	if _, err := Open(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Open(empty directory) = %v, want ErrNotExist", err)
	}

	a := createCA(t, dir, "prod")
	n1 := issue(t, a, dir, Request{Role: RoleNode, Name: "n1"})
	for name, files := range map[string][2]string{ // the contents of ca.crt and ca.key
		"another key":      {string(a.pem), readText(t, n1.Key)},
		"not an authority": {readText(t, n1.Cert), readText(t, n1.Key)},
		"no certificate":   {"hello", readText(t, n1.Key)},
		"key as cert":      {readText(t, n1.Key), readText(t, n1.Key)},
		"no key":           {string(a.pem), "hello"},
		"too large":        {strings.Repeat("a", maxFileBytes+1), readText(t, n1.Key)},
	} {
		bad := t.TempDir()
		for i, file := range []string{AuthorityCert, AuthorityKey} {
			if err := os.WriteFile(filepath.Join(bad, file), []byte(files[i]), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		_, err := Open(bad)
		if !errors.Is(err, ErrFile) {
			t.Errorf("Open(%s) = %v, want ErrFile", name, err)
		}
		if err != nil && strings.Contains(err.Error(), "MIG") { // how a P-256 key begins in PEM
			t.Errorf("Open(%s) = %v, want an error without the key", name, err)
		}
	}
}

// If one of the TLS files is unusable, Reload fails and all former ones stay in use. A renewed certificate or an added
// CA applies to the next connection. Expiry is checked at each handshake, without a reload.
func TestReloadUsesAllNewFilesOrNone(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	a := createCA(t, dir, "prod")
	out := issue(t, a, dir, Request{Role: RoleNode, Name: "n1"})
	n2 := issue(t, a, dir, Request{Role: RoleNode, Name: "n2"})
	other := createCA(t, t.TempDir(), "prod")
	foreignFiles := issue(t, other, t.TempDir(), Request{Role: RoleNode, Name: "n1"})
	s := loadSource(t, out, now)
	peer := loadSource(t, n2, now)

	// serial connects to s, and returns the serial number of the certificate that it shows.
	serial := func() string {
		t.Helper()
		l := connect(t, s.ServerConfig(), peer.ClientConfig("n1"))
		if l.clientErr != nil {
			t.Fatalf("handshake = %v, want the former files to keep working", l.clientErr)
		}
		return l.atClient.PeerCertificates[0].SerialNumber.String()
	}
	first := serial()

	// put writes the CA file, the certificate and the key, in that order.
	goodCA, goodCert, goodKey := readText(t, out.Root), readText(t, out.Cert), readText(t, out.Key)
	put := func(files [3]string) {
		t.Helper()
		for i, path := range []string{out.Root, out.Cert, out.Key} {
			if err := os.WriteFile(path, []byte(files[i]), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}

	expired := customCert(t, a.cert, a.key, func(c *x509.Certificate) { c.NotAfter = noon.Add(-time.Second) })
	expiredCert := string(pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: expired.Certificate[0]}))
	key, err := x509.MarshalPKCS8PrivateKey(expired.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	expiredKey := string(pem.EncodeToMemory(&pem.Block{Type: pemKey, Bytes: key}))

	for name, c := range map[string]struct {
		files [3]string
		want  error
	}{
		"another key":        {[3]string{goodCA, goodCert, readText(t, n2.Key)}, ErrFile},
		"half a certificate": {[3]string{goodCA, goodCert[:len(goodCert)/2], goodKey}, ErrFile},
		"empty":              {[3]string{goodCA, "", goodKey}, ErrFile},
		"another node":       {[3]string{goodCA, readText(t, n2.Cert), readText(t, n2.Key)}, ErrWrongPeer},
		"another authority":  {[3]string{string(other.pem), goodCert, goodKey}, ErrUntrusted},
		"of another authority": {[3]string{
			goodCA, readText(t, foreignFiles.Cert), readText(t, foreignFiles.Key),
		}, ErrUntrusted},
		"expired":                     {[3]string{goodCA, expiredCert, expiredKey}, ErrUntrusted},
		"a node as an authority":      {[3]string{goodCert, goodCert, goodKey}, ErrFile},
		"a key among the authorities": {[3]string{goodCA + goodKey, goodCert, goodKey}, ErrFile},
	} {
		put(c.files)
		if err := s.Reload(); !errors.Is(err, c.want) {
			t.Errorf("%s: Reload() = %v, want %v", name, err, c.want)
		}
		if serial() != first {
			t.Errorf("%s: the server shows certificate %s, want the former %s", name, serial(), first)
		}
		// Load refuses the same files, except another node's: a new Source has no former identity to compare with.
		if _, err := Load(s.cfg); c.want != ErrWrongPeer && !errors.Is(err, c.want) {
			t.Errorf("%s: Load() = %v, want %v", name, err, c.want)
		}
	}

	// A missing file is refused too.
	if err := os.Remove(out.Key); err != nil {
		t.Fatal(err)
	}
	if err := s.Reload(); !errors.Is(err, os.ErrNotExist) || serial() != first {
		t.Errorf("Reload without the key file = %v with certificate %s, want ErrNotExist and %s", err, serial(), first)
	}

	// A renewed certificate is used even by a TLS configuration from before the reload.
	put([3]string{goodCA, goodCert, goodKey})
	server := s.ServerConfig()
	if _, err := a.Issue(dir, Request{Role: RoleNode, Name: "n1"}, overwrite, noon); err != nil {
		t.Fatal(err)
	}
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if l := connect(t, server, peer.ClientConfig("n1")); l.clientErr != nil ||
		l.atClient.PeerCertificates[0].SerialNumber.String() == first {
		t.Errorf("handshake after the renewal = %v, want success with a new certificate", l.clientErr)
	}

	// Nodes of two CAs connect once both trust both CAs.
	foreignNode := loadSource(t, foreignFiles, now)
	dial := foreignNode.ClientConfig("n1")
	if l := connect(t, server, dial); l.serverErr == nil {
		t.Error("the handshake with a node of another CA succeeded, want an error")
	}
	if err := os.WriteFile(out.Root, []byte(goodCA+string(other.pem)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if l := connect(t, foreignNode.ServerConfig(), s.ClientConfig("n1")); l.clientErr == nil || l.serverErr == nil {
		t.Errorf("handshake while only one side trusts both CAs: errors %v and %v, want both", l.serverErr, l.clientErr)
	}
	if err := os.WriteFile(foreignFiles.Root, []byte(goodCA+string(other.pem)), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := foreignNode.Reload(); err != nil {
		t.Fatal(err)
	}
	if l := connect(t, server, dial); l.clientErr != nil || l.serverErr != nil {
		t.Errorf("handshake while both sides trust both CAs: errors %v and %v, want none", l.serverErr, l.clientErr)
	}

	// A certificate expires without any reload.
	now.Advance(CertificateLifetime + time.Second)
	if l := connect(t, server, peer.ClientConfig("n1")); !errors.Is(l.clientErr, ErrUntrusted) {
		t.Errorf("handshake with an expired certificate = %v, want ErrUntrusted", l.clientErr)
	}
}

// Load needs a clock and a CA, and a certificate and a key only together.
func TestLoadRefusesIncompleteConfig(t *testing.T) {
	dir, now := t.TempDir(), clocktest.New(noon)
	out := issue(t, createCA(t, dir, "prod"), dir, Request{Role: RoleNode, Name: "n1"})
	for name, c := range map[string]Config{
		"no clock":       {CA: out.Root},
		"no authority":   {Cert: out.Cert, Key: out.Key, Clock: now},
		"no key":         {CA: out.Root, Cert: out.Cert, Clock: now},
		"no certificate": {CA: out.Root, Key: out.Key, Clock: now},
	} {
		if _, err := Load(c); !errors.Is(err, ErrInvalid) {
			t.Errorf("Load(%s) = %v, want ErrInvalid", name, err)
		}
	}
}

// Reload logs one line for changed files, none for unchanged ones, and never a key.
func TestReloadLogsNewFilesOnce(t *testing.T) {
	dir, now, log := t.TempDir(), clocktest.New(noon), new(bytes.Buffer)
	a := createCA(t, dir, "prod")
	out := issue(t, a, dir, Request{Role: RoleNode, Name: "n1"})
	s, err := Load(Config{
		CA: out.Root, Cert: out.Cert, Key: out.Key, Clock: now, Logger: hclog.New(&hclog.LoggerOptions{Output: log}),
	})
	if err != nil {
		t.Fatal(err)
	}

	// Renew the certificate ten days before it expires, and reload twice.
	now.Advance(CertificateLifetime - 10*24*time.Hour)
	old := s.NotAfter()
	if _, err := a.Issue(dir, Request{Role: RoleNode, Name: "n1"}, overwrite, now.Now()); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Reload(), s.Reload()); err != nil || !s.NotAfter().After(old) {
		t.Errorf("Reload() = %v with NotAfter() = %v, want nil and later than %v", err, s.NotAfter(), old)
	}

	// A P-256 key in PEM begins with MIG.
	text := log.String()
	if strings.Count(text, "new TLS files") != 1 || strings.Contains(text, "BEGIN") || strings.Contains(text, "MIG") {
		t.Errorf("Reload logged %q, want one line about new TLS files, without a key", text)
	}
}

// FuzzIdentity checks that each identity has only one accepted URI.
func FuzzIdentity(f *testing.F) {
	for _, uri := range []string{
		"revokd://prod/node/n1", "revokd://p-1/subscriber+writer/Login.App", "revokd://u@prod/node/n1",
		"revokd://prod/node/n%31", "revokd:prod/node/n1", "https://prod/node/n1", "revokd://prod/node/n1?",
	} {
		f.Add(uri)
	}
	f.Fuzz(func(t *testing.T, text string) {
		u, err := url.Parse(text)
		if err != nil {
			return // x509 refuses it
		}
		var id Identity
		alloctest.AtMost(t, 40*len(text)+64<<10, func() {
			id, err = identityOf(&x509.Certificate{URIs: []*url.URL{u}})
		})
		switch {
		case err != nil && (!errors.Is(err, ErrNoIdentity) || id != Identity{}):
			t.Fatalf("identityOf(%q) = %#v, %v; want the zero Identity and ErrNoIdentity", text, id, err)
		case err == nil && (id.String() != u.String() || id.validate() != nil):
			t.Fatalf("identityOf(%q) = %s, want a valid identity with the same URI", text, id)
		}
	})
}

// FuzzCertificates checks that parseCerts returns either certificates or ErrFile, and identityOf either a valid
// identity or ErrNoIdentity. If bare is set, the input is DER.
//
//fuzz:executions 10000
func FuzzCertificates(f *testing.F) {
	der := customCert(f, nil, nil, func(*x509.Certificate) {}).Certificate[0]
	file := pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: der})
	f.Add(der, true)
	f.Add(der[:len(der)-1], true)
	f.Add(file, false)
	f.Add(append(bytes.Clone(file), file...), false)
	f.Add([]byte("-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"), false)
	f.Fuzz(func(t *testing.T, b []byte, bare bool) {
		if bare {
			b = pem.EncodeToMemory(&pem.Block{Type: pemCert, Bytes: b})
		}
		var certs []*x509.Certificate
		var err error
		alloctest.AtMost(t, 100*len(b)+64<<10, func() { certs, err = parseCerts(b) })
		parsed := len(certs) > 0 && err == nil
		refused := len(certs) == 0 && errors.Is(err, ErrFile)
		if !parsed && !refused {
			t.Fatalf("parseCerts() = %d certificates, %v; want either some or ErrFile", len(certs), err)
		}
		for _, c := range certs {
			id, err := identityOf(c)
			identified := err == nil && id.validate() == nil
			anonymous := errors.Is(err, ErrNoIdentity) && id.validate() != nil
			if !identified && !anonymous {
				t.Fatalf("identityOf() = %#v, %v; want either a valid identity or ErrNoIdentity", id, err)
			}
		}
	})
}

// A caller without a certificate logs no expiry when its CA changes.
func TestReloadWithoutCertificateLogsNoExpiry(t *testing.T) {
	t.Parallel()
	rootOfNewCA := func() string {
		dir := t.TempDir()
		return issue(t, createCA(t, dir, "prod"), dir, Request{Role: RoleNode, Name: "n1"}).Root
	}
	root, log := rootOfNewCA(), new(strings.Builder)
	s, err := Load(Config{CA: root, Clock: clocktest.New(noon), Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
	if err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(os.Rename(rootOfNewCA(), root), s.Reload()); err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(log.String(), "new TLS files are in use\n") {
		t.Errorf("Reload logged %q, want a line about new TLS files, without not_after", log)
	}
}

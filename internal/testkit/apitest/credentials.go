package apitest

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// TLSFixture is a [Fixture] with TLS, and with a CA that issues client certificates.
type TLSFixture struct {
	*Fixture
	ca        *pki.Authority
	Dir       string
	CertClock *clocktest.Fake

	Bearer string // a bearer token for the test to send
}

// StartTLS is [Start] with TLS. Call [TLSFixture.As] before the first request.
func StartTLS(t testing.TB, change ...func(*Setup)) *TLSFixture {
	t.Helper()
	s := &TLSFixture{Dir: t.TempDir(), CertClock: clocktest.New(Noon)}
	var err error
	if s.ca, err = pki.Create(s.Dir, "prod", 0, false, Noon); err != nil {
		t.Fatal(err)
	}

	own := s.Source(t, pki.RoleNode, "n1")
	s.Fixture = Start(t, append(change, func(c *Setup) { c.API.TLS = own.ServerConfig() })...)
	s.URL = strings.Replace(s.URL, "http://", "https://", 1)
	return s
}

// Source issues a certificate with the given role and name, and loads it.
func (s *TLSFixture) Source(t testing.TB, role pki.Role, name string) *pki.Source {
	t.Helper()
	files, err := s.ca.Issue(s.Dir, pki.Request{Role: role, Name: name, Hosts: hostsOf(role)}, false, Noon)
	if err != nil {
		t.Fatal(err)
	}
	src, err := pki.Load(pki.Config{CA: files.Root, Cert: files.Cert, Key: files.Key, Clock: s.CertClock})
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func hostsOf(role pki.Role) []string {
	if role == pki.RoleNode {
		return []string{"192.0.2.1"}
	}
	return nil
}

// As replaces the fixture's client by an HTTP/2 client with this TLS configuration.
func (s *TLSFixture) As(c *tls.Config) {
	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	tr := &http.Transport{TLSClientConfig: c, Protocols: protocols}
	s.HTTP = &http.Client{Transport: tr, Timeout: 20 * time.Second}
	s.Cleanup(tr.CloseIdleConnections)
}

// LimitedTo starts a node with one credential, TokenOf("writer"). limits is appended to the YAML entry of that
// credential, as in ", actions: [logout]".
func LimitedTo(t *testing.T, limits string) *Fixture {
	return Start(t, func(c *Setup) {
		c.API.Dev = nil
		c.API.Now = func() time.Time { return Noon }
		c.API.Credentials = ParseCredentials(t, "tokens: [{name: app, sha256: $WRITER, role: writer, "+
			"expires: 2026-12-01T00:00:00Z"+limits+"}]")
	})
}

// ParseCredentials parses a credentials file. In it, $WRITER stands for the hash of TokenOf("writer"), and likewise for
// the other roles.
func ParseCredentials(t testing.TB, text string) *access.Credentials {
	t.Helper()
	for _, role := range pki.ClientRoles() {
		e, err := access.NewEntry(TokenOf(string(role)), "x", role, nil, 0, 0, Noon, Noon)
		if err != nil {
			t.Fatal(err)
		}
		text = strings.ReplaceAll(text, "$"+strings.ToUpper(string(role))+",", e.SHA256+",")
	}

	set, err := access.Parse([]byte(text), Noon)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// UseToken makes the fixture's client send a bearer token.
func (f *Fixture) UseToken(token string) {
	base := f.HTTP.Transport
	if shows, ok := base.(*bearer.Transport); ok {
		base = shows.Base
	}
	f.HTTP = &http.Client{Transport: &bearer.Transport{Base: base, Token: token}, Timeout: f.HTTP.Timeout}
}

// TokenOf returns the bearer token that the tests use for a role.
func TokenOf(role string) string {
	return strings.ReplaceAll(fmt.Sprintf("token-of-a-%-20s", role), " ", "_")
}

// Tokens returns credentials with one bearer token for each client role; see [TokenOf].
func Tokens(t testing.TB) *access.Credentials {
	t.Helper()
	var b strings.Builder
	b.WriteString("tokens:\n")
	for _, role := range pki.ClientRoles() {
		e, err := access.NewEntry(TokenOf(string(role)), "t-"+strings.ReplaceAll(string(role), "+", "-"), role, nil, 0, 0, Noon.Add(time.Hour), Noon)
		if err != nil {
			t.Fatal(err)
		}
		y, err := e.YAML()
		if err != nil {
			t.Fatal(err)
		}
		b.Write(y)
	}

	set, err := access.Parse([]byte(b.String()), Noon)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

// BasicAuth returns the value of an Authorization header for HTTP Basic authentication.
func BasicAuth(name, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))
}

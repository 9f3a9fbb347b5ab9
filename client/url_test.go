package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/clock/clocktest"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/revocation"
)

// The environment alone connects a client to a node with TLS and credentials.
func TestOpenWithURL(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, now := t.TempDir(), time.Now()
	authority, err := pki.Create(filepath.Join(dir, "ca"), "test", 24*time.Hour, false, now)
	must(err)
	files, err := authority.Issue(dir, pki.Request{Role: pki.RoleNode, Name: "n1", Lifetime: time.Hour}, false, now)
	must(err)
	ca := filepath.Join(dir, pki.AuthorityCert)
	source, err := pki.Load(pki.Config{CA: ca, Cert: files.Cert, Key: files.Key, Clock: clock.System()})
	must(err)
	u := nodeurl.URL{TLS: true, Name: "app", Token: bearer.New()}
	u.Authorities, err = os.ReadFile(ca)
	must(err)
	entry, err := access.NewEntry(u.Token, u.Name, pki.RoleSubscriber, nil, 0, 0, now.Add(time.Hour), now)
	must(err)
	text, err := entry.YAML()
	must(err)
	credentials, err := access.Parse(append([]byte("tokens:\n"), text...), now)
	must(err)
	s := newServer(t, "127.0.0.1:0", func(c *edge.Config) { c.TLS, c.Credentials = source.ServerConfig(), credentials })
	u.Addrs = []string{"127.0.0.1:1", s.addr}

	t.Setenv(nodeurl.FileVariable, "")
	t.Setenv(nodeurl.Variable, u.Secret())
	c := open(t, Config{})
	want(t, c, "a", revocation.Active)
	if strings.Contains(fmt.Sprintf("%+v %+v", c.Status(), c.cfg), u.Token) {
		t.Error("the token can be printed")
	}
	for _, bad := range []string{"", "https://" + s.addr, u.Secret()[:len(u.Secret())-9]} {
		t.Setenv(nodeurl.Variable, bad)
		if _, err := Open(t.Context(), Config{}); !errors.Is(err, ErrConfig) || strings.Contains(err.Error(), u.Token) {
			t.Errorf("a URL of %d bytes: %v", len(bad), err)
		}
	}
}

// shownToken is a transport that answers with the Authorization header.
type shownToken struct{}

func (shownToken) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{Status: r.Header.Get("Authorization"), Body: io.NopCloser(strings.NewReader(""))}, nil
}

func TestReplacedURLFile(t *testing.T) {
	path, fake := filepath.Join(t.TempDir(), "revokd.url"), clocktest.New(time.Now())
	t.Setenv(nodeurl.Variable, "")
	t.Setenv(nodeurl.FileVariable, path)
	var sender http.RoundTripper
	for range 2 {
		token := bearer.New()
		if err := os.WriteFile(path, []byte("http://"+token+"@127.0.0.1:1\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if sender == nil {
			cfg := Config{clock: fake}
			if err := cfg.validate(); err != nil {
				t.Fatal(err)
			}
			sender = cfg.withToken(shownToken{})
		}
		fake.Advance(5 * time.Second)
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1:1", nil)
		if res, err := sender.RoundTrip(req); err != nil || res.Status != "Bearer "+token {
			t.Errorf("the token of the file is not sent: %v", err)
		}
	}
}

package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

func derived(t *testing.T) *Authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	a, err := Derive(key)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

const day = 24 * time.Hour

// selfIssued returns the Source of node n1 with derived CAs, beside the files in cfg.
func selfIssued(t *testing.T, cfg Config, now *clocktest.Fake, list ...*Authority) *Source {
	t.Helper()
	cfg.Derived, cfg.Clock = list, now
	cfg.Self = func() Request { return Request{Role: RoleNode, Name: "n1", Lifetime: 90 * day} }
	s, err := Load(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Who accepts whom, at each step of a change of the secret and of a move from certificates.
func TestDerivedTrust(t *testing.T) {
	dir, now, old, next := t.TempDir(), clocktest.New(noon), derived(t), derived(t)
	prod := authority(t, dir, "prod")
	files := issue(t, prod, dir, Request{Role: RoleNode, Name: "n1"})
	stages := []*Source{
		source(t, files, now),
		selfIssued(t, Config{CA: files.Root, Cert: files.Cert, Key: files.Key}, now, old),
		selfIssued(t, Config{CA: files.Root}, now, old),
		selfIssued(t, Config{}, now, old),
		selfIssued(t, Config{}, now, old, next),
		selfIssued(t, Config{}, now, next, old),
		selfIssued(t, Config{}, now, next),
	}
	for i, server := range stages {
		for j, client := range stages {
			l := connect(t, server.ServerConfig(), client.ClientConfig("n1"))
			want := max(i-j, j-i) <= 1 || i+j == 6 && max(i, j) == 4 // the third and the fifth both use the old secret
			if got := l.serverErr == nil && l.clientErr == nil; got != want {
				t.Errorf("stage %d calls stage %d: %v, %v", j, i, l.serverErr, l.clientErr)
			}
		}
	}

	// Each CA vouches only for its own cluster name.
	for _, c := range []struct {
		by  *Authority
		uri string
	}{
		{prod, "revokd://staging/node/n1"}, {prod, "revokd://cluster-secret/node/n1"}, {old, "revokd://prod/node/n1"},
	} {
		cert := made(t, c.by.cert, c.by.key, func(template *x509.Certificate) { template.URIs = uris(t, c.uri) })
		other := &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}
		for _, s := range stages[1:3] {
			if l := connect(t, s.ServerConfig(), other); !errors.Is(l.serverErr, ErrWrongPeer) {
				t.Errorf("the client %s: %v", c.uri, l.serverErr)
			}
			if l := connect(t, other, s.ClientConfig("")); !errors.Is(l.clientErr, ErrWrongPeer) {
				t.Errorf("the server %s: %v", c.uri, l.clientErr)
			}
		}
	}
}

func TestSelfRenewal(t *testing.T) {
	now, a := clocktest.New(noon), derived(t)
	s, last := selfIssued(t, Config{}, now, a), ""
	for _, step := range []struct {
		days int
		new  bool
	}{{0, true}, {29, false}, {30, true}, {59, false}, {400, true}, {10, true}, {11, false}} {
		at := noon.Add(time.Duration(step.days) * day)
		now.Set(at)
		// An ordinary client, which verifies the host name.
		client := &tls.Config{RootCAs: rootsOf(t, a), ServerName: "localhost", Time: now.Now}
		l := connect(t, s.ServerConfig(), client)
		if l.clientErr != nil {
			t.Fatalf("day %d: %v", step.days, l.clientErr)
		}
		key := string(l.atClient.PeerCertificates[0].RawSubjectPublicKeyInfo)
		if (key != last) != step.new || s.NotAfter().Sub(at) < 60*day {
			t.Errorf("day %d: new key %t, valid until %s", step.days, key != last, s.NotAfter())
		}
		last = key
	}
}

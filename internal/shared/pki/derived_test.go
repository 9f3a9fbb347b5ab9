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

func newDerivedCA(t *testing.T) *Authority {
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

// selfIssued returns the Source of node n1, which trusts the derived CAs in list and any CA file in cfg. Unless cfg
// names a certificate, the first CA in list issues one.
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

// A cluster moves from certificate files to a CA that is derived from a shared cluster secret, and then to the next
// secret. Nodes at neighbouring stages connect, so each step can be rolled out one node at a time. A node that trusts
// both kinds of CA accepts from each only that CA's own cluster name.
func TestAdjacentStagesOfSecretRotationConnect(t *testing.T) {
	dir, now, old, next := t.TempDir(), clocktest.New(noon), newDerivedCA(t), newDerivedCA(t)
	prod := createCA(t, dir, "prod")
	files := issue(t, prod, dir, Request{Role: RoleNode, Name: "n1"})
	stages := []*Source{
		// only certificate files
		0: loadSource(t, files, now),
		// also trusts the secret
		1: selfIssued(t, Config{CA: files.Root, Cert: files.Cert, Key: files.Key}, now, old),
		// its own certificate is now from the secret
		2: selfIssued(t, Config{CA: files.Root}, now, old),
		// the files are gone
		3: selfIssued(t, Config{}, now, old),
		// also trusts the next secret
		4: selfIssued(t, Config{}, now, old, next),
		// its own certificate is now from the next secret
		5: selfIssued(t, Config{}, now, next, old),
		// the old secret is gone
		6: selfIssued(t, Config{}, now, next),
	}

	for i, server := range stages {
		for j, client := range stages {
			l := connect(t, server.ServerConfig(), client.ClientConfig("n1"))
			adjacent := max(i-j, j-i) <= 1
			// Stages 2 and 4 connect too, because both have a certificate of the old secret.
			bothOfOldSecret := min(i, j) == 2 && max(i, j) == 4
			want := adjacent || bothOfOldSecret
			if got := l.serverErr == nil && l.clientErr == nil; got != want {
				t.Errorf("stage %d dials stage %d: errors %v and %v, want success: %t",
					j, i, l.serverErr, l.clientErr, want)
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
		cert := customCert(t, c.by.cert, c.by.key, func(template *x509.Certificate) { template.URIs = uris(t, c.uri) })
		other := &tls.Config{Certificates: []tls.Certificate{cert}, InsecureSkipVerify: true}
		for _, s := range stages[1:3] { // the stages that trust both the CA file and the secret
			if l := connect(t, s.ServerConfig(), other); !errors.Is(l.serverErr, ErrWrongPeer) {
				t.Errorf("handshake with the client %s = %v, want ErrWrongPeer", c.uri, l.serverErr)
			}
			if l := connect(t, other, s.ClientConfig("")); !errors.Is(l.clientErr, ErrWrongPeer) {
				t.Errorf("handshake with the server %s = %v, want ErrWrongPeer", c.uri, l.clientErr)
			}
		}
	}
}

// A self-issued certificate of 90 days is replaced after 30 days, and when the clock is set back to before its issue.
func TestSelfIssuedCertificateIsRenewed(t *testing.T) {
	now, a := clocktest.New(noon), newDerivedCA(t)
	s, last := selfIssued(t, Config{}, now, a), ""
	for _, step := range []struct {
		days int  // the time of the handshake, in days after the start
		new  bool // whether the server must show a new key
	}{
		{days: 0, new: true},
		{days: 29},
		{days: 30, new: true},
		{days: 59},
		{days: 400, new: true}, // long after the expiry
		{days: 10, new: true},  // the clock is set back
		{days: 11},
	} {
		at := noon.Add(time.Duration(step.days) * day)
		now.Set(at)

		// An ordinary client, which verifies the host name.
		client := &tls.Config{RootCAs: rootsOf(t, a), ServerName: "localhost", Time: now.Now}
		l := connect(t, s.ServerConfig(), client)
		if l.clientErr != nil {
			t.Fatalf("day %d: handshake = %v, want nil", step.days, l.clientErr)
		}

		key := string(l.atClient.PeerCertificates[0].RawSubjectPublicKeyInfo)
		if (key != last) != step.new || s.NotAfter().Sub(at) < 60*day {
			t.Errorf("day %d: new key %t and NotAfter() = %s, want %t and 60 days left",
				step.days, key != last, s.NotAfter(), step.new)
		}
		last = key
	}
}

//go:build long && unix

package operations_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// The certificates, the CA, the bearer tokens, the gossip key and the fingerprint key are replaced under load. No
// request fails, on open connections or on new ones, and a replica keeps receiving revocations. Afterwards the old
// credentials are refused, and each node can restart with the new ones.
func TestRotation(t *testing.T) {
	t.Parallel()
	s := harness.NewSecured(t, 3, "--log-level", "info,tls=debug")
	load := rotationLoad(s, s.Admin)
	c, err := replica.Open(t.Context(), replica.Config{Addrs: []string{s.Nodes[0].Host()}, TLS: s.Admin, Name: "service"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	// step waits for more requests of the load, and reports those that have failed.
	step := func(what string) {
		t.Helper()
		began, before := load.done.Load(), load.fresh.Load()
		s.Until("requests after "+what, func() error {
			if load.done.Load() < began+300 || load.fresh.Load() < before+30 {
				return errors.New("too few requests have completed")
			}
			return nil
		})

		// A new revocation reaches the replica, which has been open since the start.
		id := "replica-" + strings.ReplaceAll(what, " ", "-")
		if err := harness.Revoke(t.Context(), s.Nodes[1].API, id, nil); err != nil {
			t.Errorf("Revoke after %s: %v", what, err)
		}
		s.Until("the replica knows "+id, func() error {
			if v := c.Check(harness.ClaimsOf(id, time.Now())); v.Status != revocation.Revoked {
				return fmt.Errorf("Check = %v, want Revoked", v)
			}
			return nil
		})
		for _, err := range load.failures() {
			t.Errorf("a request failed in the step %q: %v", what, err)
		}
	}
	step("the start")

	// Nodes take new certificates by themselves.
	first := serials(s, s.Admin)
	s.Must("ca", "renew")
	s.Until("all nodes show new certificates", func() error {
		for i, serial := range serials(s, s.Admin) {
			if serial == first[i] {
				return fmt.Errorf("%s shows the one that was replaced", s.Nodes[i].Name)
			}
		}
		return s.ReloadAdmin()
	})
	step("new certificates")

	// Replace the CA: trust both, issue all certificates with the new one, then drop the old one.
	old := harness.ReadFile(t, s.Path("ca/ca.crt"))
	stale, err := tls.LoadX509KeyPair(s.Path("admin/admin.crt"), s.Path("admin/admin.key"))
	if err != nil {
		t.Fatal(err)
	}
	s.Must("ca", "init", "--cluster", "test", "--out", s.Path("ca2"))
	trustCAs(s, old+harness.ReadFile(t, s.Path("ca2/ca.crt")))
	step("two authorities")
	s.Must("ca", "renew", "--ca", s.Path("ca2"))
	s.Reload()
	step("certificates of the new authority")
	trustCAs(s, harness.ReadFile(t, s.Path("ca2/ca.crt")))
	step("the new authority alone")
	for _, n := range s.Nodes {
		// Only the node's verification of the client matters here.
		conn, err := tls.Dial("tcp", n.Host(),
			&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{stale}})
		if err == nil {
			_, err = conn.Read(make([]byte, 1)) // in TLS 1.3 a refusal comes after the handshake
			_ = conn.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "remote error: tls:") {
			t.Errorf("connecting to %s with a certificate of the old CA: %v, want a TLS alert", n.Name, err)
		}
	}

	// Replace the bearer token. For a while, the old and the new one are both valid.
	s.Issue("next.token")
	s.Reload()
	step("two bearer tokens")
	former := load.token.Swap(harness.TokenOf(t, s, "next.token"))
	step("the next bearer token in use")
	s.Accept(s.Entries[1])
	s.Reload()
	step("the former bearer token gone")
	for _, n := range s.Nodes {
		c := &http.Client{Transport: harness.Bearer{RoundTripper: harness.HTTPSClient(t, s.WithoutCertificate()).Transport, Token: func() string { return *former }}}
		if err := harness.ExpectVerdict(t.Context(), revokdv1connect.NewRevocationServiceClient(c, n.Proc.URL), "nobody's", revokdv1.Verdict_VERDICT_ACTIVE); connect.CodeOf(err) != connect.CodeUnauthenticated {
			t.Errorf("Check at %s with the removed bearer token = %v, want Unauthenticated", n.Name, err)
		}
	}

	// Replace the gossip key.
	flags := []string{"--addr", s.Nodes[0].Host(), "--tls-ca", s.Path("admin/ca.crt"), "--tls-cert", s.Path("admin/admin.crt"), "--tls-key", s.Path("admin/admin.key"), "--output", "json"}
	ring := func(args ...string) []string {
		t.Helper()
		var answer struct {
			Nodes []struct {
				Node string
				Ids  []string
			}
		}
		out := s.Must(append(append([]string{"keys"}, args...), flags...)...)
		if err := json.Unmarshal([]byte(out), &answer); err != nil || len(answer.Nodes) != 3 {
			t.Fatalf("keys %q: %v, want JSON with three nodes:\n%s", args, err, out)
		}
		for _, n := range answer.Nodes[1:] {
			if strings.Join(n.Ids, " ") != strings.Join(answer.Nodes[0].Ids, " ") {
				t.Fatalf("keys %q = %s, want the same keys on all nodes", args, out)
			}
		}
		return answer.Nodes[0].Ids
	}
	was := ring("list")
	now := ring("install")
	if len(was) != 1 || len(now) != 2 {
		t.Fatalf("gossip keys = %q, and %q after install; want one and two", was, now)
	}
	step("another key of gossip")
	ring("use", now[1])
	step("the other key in use")
	now = ring("remove", was[0])
	if len(now) != 1 || now[0] == was[0] {
		t.Errorf("keys remove leaves %q, want only the new key", now)
	}
	step("the first key gone")

	// Switch to a new fingerprint key.
	fingerprints := func(args ...string) []string {
		t.Helper()
		var answer struct{ Keys []struct{ ID string } }
		out := s.Must(append(append([]string{"keys", "fingerprint"}, args...), flags...)...)
		if err := json.Unmarshal([]byte(out), &answer); err != nil {
			t.Fatalf("keys fingerprint %q: %v\n%s", args, err, out)
		}
		ids := make([]string, len(answer.Keys))
		for i, k := range answer.Keys {
			ids[i] = k.ID
		}
		return ids
	}
	was = fingerprints("list")
	if len(was) != 1 {
		t.Fatalf("keys fingerprint list = %q, want one key", was)
	}
	now = fingerprints("add")
	if len(now) != 2 || now[0] != was[0] {
		t.Fatalf("keys fingerprint add = %q, want %q and a new key", now, was)
	}
	step("another fingerprint key")
	if used := fingerprints("use", now[1]); used[0] != now[1] {
		t.Fatalf("keys fingerprint use = %q, want %s first", used, now[1])
	}
	step("the other fingerprint key in use")

	load.stop()
	for _, err := range load.failures() {
		t.Errorf("a request failed after the last step: %v", err)
	}
	for _, n := range s.Nodes {
		res, err := n.Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range res.Msg.GetMembers() {
			if m.GetStatus() != "alive" {
				t.Errorf("%s says that %s is %s, want alive", n.Name, m.GetName(), m.GetStatus())
			}
		}
	}

	// Each node restarts with the new secrets. It must have stored every fingerprint key that its journal uses.
	for i, n := range s.Nodes {
		n.Proc.Kill()
		s.Start(n)
		s.Until(n.Name+" acknowledges again", func() error {
			return harness.Revoke(t.Context(), s.Nodes[(i+1)%3].API, "last-"+n.Name, &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL})
		})
		s.Until("all have met "+n.Name+" where it is now", func() error { // it has new ports
			for _, m := range s.Nodes {
				res, err := m.Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
				if err != nil {
					return err
				}
				for _, other := range res.Msg.GetMembers() {
					if !other.GetConnected() && !other.GetSelf() || other.GetStatus() != "alive" {
						return fmt.Errorf("%s says that %s is %s", m.Name, other.GetName(), other.GetStatus())
					}
				}
			}
			return nil
		})
		for _, id := range []string{"replica-the-start", "replica-the-other-fingerprint-key-in-use", "last-" + n.Name} {
			s.Until(n.Name+" knows "+id, func() error { return harness.ExpectVerdict(t.Context(), n.API, id, revokdv1.Verdict_VERDICT_REVOKED) })
		}
	}
	t.Logf("%d requests on connections that stood, %d on new ones, none failed", load.done.Load(), load.fresh.Load())
}

// trustCAs atomically replaces the CA files of the nodes and of the admin, and reloads them.
func trustCAs(s *harness.Secured, authorities string) {
	s.Helper()
	paths := []string{s.Path("admin/ca.crt")}
	for _, n := range s.Nodes {
		paths = append(paths, s.Path(filepath.Join("nodes", n.Name, "ca.crt")))
	}
	for _, path := range paths {
		if err := os.WriteFile(path+".new", []byte(authorities), 0o600); err != nil {
			s.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			s.Fatal(err)
		}
	}
	s.Reload()
}

// serials returns the serial numbers of the certificates that the nodes present on new connections.
func serials(s *harness.Secured, c *tls.Config) (list []string) {
	s.Helper()
	for _, n := range s.Nodes {
		conn, err := tls.Dial("tcp", n.Host(), c)
		if err != nil {
			s.Fatal(err)
		}
		list = append(list, conn.ConnectionState().PeerCertificates[0].SerialNumber.String())
		_ = conn.Close()
	}
	return list
}

// backgroundLoad checks and revokes tokens at each node: on a connection that stays open, on new connections with a
// client certificate, and on new connections with a bearer token.
type backgroundLoad struct {
	done, fresh atomic.Int64           // count the requests on open connections, and on new ones
	token       atomic.Pointer[string] // the bearer token in use
	stop        func()

	mu     sync.Mutex
	failed []error
}

// rotationLoad starts the load. It runs until its stop is called or the test ends.
func rotationLoad(s *harness.Secured, c *tls.Config) *backgroundLoad {
	l := new(backgroundLoad)
	l.token.Store(harness.TokenOf(s.T, s, "login.token"))
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	l.stop = func() { cancel(); running.Wait() }
	s.Cleanup(l.stop)

	use := func(api revokdv1connect.RevocationServiceClient, id string) {
		err := harness.ExpectVerdict(s.Context(), api, id, revokdv1.Verdict_VERDICT_ACTIVE)
		if err == nil {
			err = harness.Revoke(s.Context(), api, id, nil)
		}
		if err == nil {
			err = harness.ExpectVerdict(s.Context(), api, id, revokdv1.Verdict_VERDICT_REVOKED)
		}
		if err != nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.failed = append(l.failed, fmt.Errorf("%s: %w", id, err))
		}
	}

	for _, n := range s.Nodes {
		api, url := revokdv1connect.NewRevocationServiceClient(harness.HTTPSClient(s.T, c), n.Proc.URL), n.Proc.URL
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				use(api, fmt.Sprint(n.Name, "-standing-", i))
				l.done.Add(3)
				time.Sleep(5 * time.Millisecond) // leaves CPU time to the nodes
			}
		})
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				client := harness.HTTPSClient(s.T, c)
				use(revokdv1connect.NewRevocationServiceClient(client, url), fmt.Sprint(n.Name, "-new-", i))
				client.CloseIdleConnections()
				client = harness.HTTPSClient(s.T, s.WithoutCertificate())
				use(revokdv1connect.NewRevocationServiceClient(&http.Client{Transport: harness.Bearer{RoundTripper: client.Transport, Token: func() string { return *l.token.Load() }}}, url), fmt.Sprint(n.Name, "-bearer-", i))
				client.CloseIdleConnections()
				l.fresh.Add(3)
				time.Sleep(200 * time.Millisecond) // longer, because handshakes cost more CPU time
			}
		})
	}
	return l
}

// failures returns up to five of the errors since the last call.
func (l *backgroundLoad) failures() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := l.failed
	l.failed = nil
	return list[:min(5, len(list))]
}

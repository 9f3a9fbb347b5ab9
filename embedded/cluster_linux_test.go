//go:build long

package embedded

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/internal/clustersecret"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// member is an instance in the test's own process.
type member struct {
	*Node
	cfg      Config
	verifier *revokdauth.Verifier
}

func (m *member) start(t *testing.T) {
	n := must(Start(t.Context(), m.cfg))
	t.Cleanup(func() { _ = n.Close() }) // a test may have made it fail
	m.Node, m.verifier = n, must(revokdauth.New(n.Client, revokdauth.Config{Secret: jwtSecret}))
}

func (m *member) verify(token string) error {
	_, err := m.verifier.Verify(context.Background(), token)
	return err
}

func threeMembers(t *testing.T, log io.Writer) (all []*member) {
	for _, p := range threeProcesses(t) {
		m := &member{cfg: Config{
			ClusterSecretFile: p.cfg.Secret, DataDir: p.cfg.Dir, Join: p.cfg.Join, JWTSecret: jwtSecret,
			Name: p.cfg.Name, APIAddr: p.cfg.API, GossipAddr: p.cfg.Gossip, Slog: slog.New(slog.NewTextHandler(log, nil)),
		}}
		m.start(t)
		all = append(all, m)
	}
	return all
}

// logOutAtEach logs a user out at each instance, and waits until all refuse the token. It returns the last token.
func logOutAtEach(t *testing.T, all []*member, when string) (token string) {
	t.Helper()
	for _, at := range all {
		token = sign(at.cfg.Name + " " + when)
		waitUntil(t, fmt.Sprint("a logout at ", at.cfg.Name, " ", when), func() bool {
			_, err := at.Logout(t.Context(), token)
			return err == nil
		})
		for _, m := range all {
			waitUntil(t, fmt.Sprint(m.cfg.Name, " has the logout ", when), func() bool {
				return errors.Is(m.verify(token), client.ErrRevoked) && m.verify(sign("good")) == nil
			})
		}
	}
	return token
}

// reloadCounter counts the log lines of nodes that have applied a changed cluster secret file.
type reloadCounter struct{ atomic.Int32 }

func (r *reloadCounter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("a changed cluster secret file is in use")) {
		r.Add(1)
	}
	return len(line), nil
}

// The cluster secret can be rotated while the instances run, by the steps in docs/operations/security.md. Logouts work
// after each step, and earlier revocations stay in force.
func TestSecretChanges(t *testing.T) {
	t.Parallel()
	var applied reloadCounter
	all := threeMembers(t, io.MultiWriter(t.Output(), &applied))
	path := all[0].cfg.ClusterSecretFile
	text, old := string(must(os.ReadFile(path))), must(clustersecret.Read(path))
	_, callers, _ := strings.Cut(text, "\n") // the first line is the secret
	next := must(old.Next())
	token := logOutAtEach(t, all, "with the old secret")

	// Add the new secret, move it to the front, and delete the old one.
	for step, text := range []string{text + next, next + text, next + callers} {
		if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "all have read the file", func() bool { return int(applied.Load()) == len(all)*(step+1) })
		logOutAtEach(t, all, fmt.Sprint("after step ", step+1))
	}

	for _, m := range all {
		if was, is := hasCertificateFrom(m, old), hasCertificateFrom(m, must(clustersecret.Read(path))); was || !is {
			t.Errorf("the certificate of %s verifies with the old secret: %t, with the new one: %t; want false, true",
				m.cfg.Name, was, is)
		}
	}

	// An instance that restarts with only the new secret still has its data.
	if err := all[0].Close(); err != nil {
		t.Fatal(err)
	}
	all[0].start(t)
	logOutAtEach(t, all, "after a restart")
	if err := all[0].verify(token); !errors.Is(err, client.ErrRevoked) {
		t.Errorf("Verify of a token that was revoked under the old secret = %v, want ErrRevoked", err)
	}
}

// hasCertificateFrom reports whether the certificate of an instance comes from a secret in f.
func hasCertificateFrom(m *member, f *clustersecret.File) bool {
	conn := must(tls.Dial("tcp", m.cfg.APIAddr, &tls.Config{InsecureSkipVerify: true})) // verified below
	defer conn.Close()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.AuthoritiesPEM())
	_, err := conn.ConnectionState().PeerCertificates[0].Verify(x509.VerifyOptions{Roots: roots})
	return err == nil
}

// If a node fails, Done, Err, Ready, Gather and Close all report it. Its client keeps working with the other instances.
func TestNodeFails(t *testing.T) {
	t.Parallel()
	all := threeMembers(t, t.Output())
	logOutAtEach(t, all, "before the failure")
	m := all[0]
	select {
	case <-m.Done():
		t.Fatalf("Done is closed and Err = %v, want a running node", m.Err())
	default:
	}

	breakListener(t, netip.MustParseAddrPort(m.cfg.APIAddr))
	waitUntil(t, "the node ends", func() bool { return m.Err() != nil })
	<-m.Done()
	_, gathered := m.Gather()
	for call, err := range map[string]error{"Err": m.Err(), "Ready": m.Ready(t.Context()), "Gather": gathered} {
		if !errors.Is(err, syscall.EINVAL) || errors.Is(err, ErrStopped) {
			t.Errorf("%s after the failure = %v, want EINVAL and not ErrStopped", call, err)
		}
	}

	logOutAtEach(t, all, "after the failure")
	if err := m.Close(); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("Close after the failure = %v, want EINVAL", err)
	}

	m.start(t) // the failed node has released its directory and its ports
	logOutAtEach(t, all, "after a restart")
}

// breakListener shuts down this process's listener at addr, so that its accept fails with EINVAL.
func breakListener(t *testing.T, addr netip.AddrPort) {
	for fd := range 4096 {
		name, _ := syscall.Getsockname(fd) // fails for the many descriptors that are not sockets
		listens, _ := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN)
		ip, ok := name.(*syscall.SockaddrInet4)
		if ok && listens == 1 && netip.AddrPortFrom(netip.AddrFrom4(ip.Addr), uint16(ip.Port)) == addr {
			if err := syscall.Shutdown(fd, syscall.SHUT_RD); err != nil {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatalf("this process has no listener at %s, want the node's", addr)
}

// A check right after Start succeeds, although instances that start together need over a second to find each other.
func TestFirstCheckInACluster(t *testing.T) {
	all := threeMembers(t, io.Discard)
	for _, when := range []string{"the first start", "a restart of all"} {
		var checks sync.WaitGroup
		for _, m := range all {
			checks.Go(func() {
				if err := m.verify(sign("alice")); err != nil {
					t.Errorf("Verify at %s right after %s = %v, want nil", m.cfg.Name, when, err)
				}
			})
		}
		checks.Wait()

		for _, m := range all {
			_ = m.Close()
		}
		for _, m := range all {
			m.start(t)
		}
	}
}

// An instance that fails open waits for the others at its start too. They may have a logout that it has missed. If
// they do not come, it accepts tokens.
func TestFailOpenInstanceWaitsForTheOthers(t *testing.T) {
	all := threeMembers(t, io.Discard)
	logOutAtEach(t, all, "at first")
	_ = all[0].Close()
	missed := logOutAtEach(t, all[1:], "without the first instance")
	for _, m := range all[1:] {
		_ = m.Close()
	}

	all[0].cfg.OnUnknown = client.Allow()
	all[0].start(t)
	if err := all[0].verify(sign("alice")); err != nil {
		t.Errorf("Verify without the other instances = %v, want nil", err)
	}
	_ = all[0].Close()

	all[0].start(t)
	verified := make(chan error)
	go func() { verified <- all[0].verify(missed) }()
	time.Sleep(1500 * time.Millisecond) // the others start later
	for _, m := range all[1:] {
		m.start(t)
	}
	if err := <-verified; err == nil {
		t.Error("Verify of a token that the others have revoked = nil, want an error")
	}
}

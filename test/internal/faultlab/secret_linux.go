//go:build long

package faultlab

import (
	"crypto/tls"
	"math/rand/v2"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
)

// sharedSecret is the cluster secret of a network that has no certificate files.
type sharedSecret struct {
	changing          sync.Mutex // held during a change, and guards text
	text              string
	admin, subscriber *pki.Source
}

// useSecret gives the network a cluster secret if REVOKD_NEMESIS_SECRET is set.
func (w *Network) useSecret() {
	if os.Getenv("REVOKD_NEMESIS_SECRET") == "" {
		return
	}
	text := string(w.Run("secret", "new"))
	w.WriteFile("cluster.secret", text)
	w.secret = &sharedSecret{
		text: text, admin: DerivedSource(w.T, text, pki.RoleAdmin),
		subscriber: DerivedSource(w.T, text, pki.RoleSubscriber),
	}
}

// clientTLS returns the configuration of the test's replicas, or nil without a secret.
func (s *sharedSecret) clientTLS() *tls.Config {
	if s == nil {
		return nil
	}
	return s.subscriber.ClientConfig("")
}

// changeSecret goes through the steps of a change without waiting for nodes that other faults hold. These notice the
// file by themselves, perhaps after missing a step, and are cut off until then.
func (f *Faults) changeSecret(rng *rand.Rand, hold time.Duration) bool {
	s := f.tr.secret
	if !s.changing.TryLock() {
		return false
	}
	defer s.changing.Unlock()

	old, err := clustersecret.Parse([]byte(s.text))
	if err != nil {
		f.tr.T.Error(err)
		return false
	}

	// The steps are: add the next secret, put it first, and remove the old one.
	next, _ := old.Next() // fails only for a full file
	for _, text := range []string{s.text + next, next + s.text, next} {
		f.tr.WriteFile("cluster.secret.new", text)
		file, err := clustersecret.Parse([]byte(text))
		if err == nil {
			err = os.Rename(f.tr.Path("cluster.secret.new"), f.tr.Path("cluster.secret"))
		}
		if err != nil {
			f.tr.T.Error(err)
			return false
		}

		for i := range f.tr.Nodes {
			if m := f.reserveAmong(rng, f.tr.Nodes[i:i+1]); m != nil {
				_ = m.Proc.Signal(syscall.SIGHUP) // a node that has ended reads the file at its start
				f.release(m)
			} else {
				defer f.Topology.sever(linksOf(f.tr.Hosts[f.tr.Nodes[i]]))()
			}
		}

		for _, source := range []*pki.Source{s.admin, s.subscriber} {
			if err := source.SetDerived(file.Authorities()); err != nil {
				f.tr.T.Error(err)
			}
		}
		time.Sleep(hold / 3) // for which the step lasts
	}

	s.text = next
	return true
}

// DerivedSource returns TLS credentials for a role, derived from the text of a cluster secret file.
func DerivedSource(t *testing.T, text string, role pki.Role) *pki.Source {
	t.Helper()
	f, err := clustersecret.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	self := func() pki.Request { return pki.Request{Role: role, Name: "test"} }
	source, err := pki.Load(pki.Config{Derived: f.Authorities(), Self: self, Clock: clock.System()})
	if err != nil {
		t.Fatal(err)
	}
	return source
}

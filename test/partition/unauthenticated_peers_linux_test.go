//go:build long

package partition_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// A node with the wrong CA, fingerprint key or gossip key gets no records. Both sides log the reason, and the cluster
// keeps working, as it does with random bytes on its ports.
func TestStrangers(t *testing.T) {
	w := newNetwork(t, 3)
	write := func(id string) {
		t.Helper()
		for _, m := range w.Nodes {
			all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
			if receipt, err := w.Revoke(t.Context(), m, id+m.Name, all); err != nil {
				t.Fatalf("Revoke on %s = %v, %v, want all nodes to acknowledge", m.Name, receipt, err)
			}
		}
	}

	w.Run("ca", "init", "--cluster", "lab", "--out", w.Path("otherca"))
	w.WriteFile("other-gossip.key", base64.StdEncoding.EncodeToString(harness.RandomBytes(32)))
	w.WriteFile("other-fingerprint.key", hex.EncodeToString(harness.RandomBytes(16)))
	otherCA := func(name string) []string {
		w.Run("ca", "issue", "node", name, "--ca", w.Path("otherca"), "--out", w.Path("othertls"))
		return []string{
			"--tls-cert", w.Path("othertls/" + name + ".crt"), "--tls-key", w.Path("othertls/" + name + ".key"),
			"--tls-ca", w.Path("othertls/ca.crt"),
		}
	}

	// A node of another CA starts first, and must not become one of the first voters.
	early := startStranger(w, "authority", otherCA("authority")...)
	w.Args = append(w.Args, "--join", early.host.At(7956))
	w.Form()
	write("first")
	early.says("certificate signed by unknown authority")
	awaitClusterLog(w, "certificate signed by unknown authority")
	early.end()

	for _, c := range []struct {
		name  string // of the node and of what is wrong
		flags []string
		says  string // what the node logs
		heard string // what the others log
	}{
		{
			"fingerprint",
			[]string{"--key-file", w.Path("other-fingerprint.key")},
			"with another fingerprint key",
			"with another fingerprint key",
		},
		{
			"gossip",
			[]string{"--gossip-key-file", w.Path("other-gossip.key")},
			"gossip key",
			"not encrypted with a key of this ring",
		},
	} {
		s := startStranger(w, c.name, c.flags...)
		s.says(c.says)
		awaitClusterLog(w, c.heard)
		write(c.name)
		time.Sleep(3 * time.Second) // some rounds of joining and dialing
		write(c.name + "-later")
		s.end()
	}

	// A node with the gossip key but no valid certificate takes the name of n3, which is down. The others must not
	// conclude that n3 has lost its data.
	away := w.Nodes[2]
	w.Kill(away)
	s := startStranger(w, "n3", otherCA("n3")...)
	w.Until("n3 is a member elsewhere", func() error {
		res, err := w.Nodes[0].Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			return err
		}
		for _, p := range res.Msg.GetMembers() {
			if p.GetName() == "n3" && p.GetStatus() == "alive" && p.GetGossipAddr() == s.host.At(7956) {
				return nil
			}
		}
		return fmt.Errorf("%v", res.Msg.GetMembers())
	})
	time.Sleep(3 * time.Second) // some rounds of joining and dialing, in which somebody might believe it
	s.end()
	w.Boot(away)
	w.Until("n3 is back", w.Connected)
	write("back")
	for _, m := range w.Nodes {
		res, err := m.Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil || res.Msg.GetVoters().GetNumber() != 1 {
			t.Errorf("the voters on %s = %v, %v, want list number 1", m.Name, res.Msg.GetVoters(), err)
		}
	}

	t.Run("noise", func(t *testing.T) {
		from := w.Lab.Add()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		sent := make([]int, 9)
		for i, m := range w.Nodes {
			h := w.Hosts[m]
			for j, target := range []struct{ network, addr string }{
				{"tcp", h.At(7950)}, {"tcp", h.At(7956)}, {"udp", h.At(7956)},
			} {
				running.Go(func() {
					for ctx.Err() == nil {
						conn, err := from.Dial(ctx, target.network, target.addr)
						if err != nil {
							continue
						}
						sent[3*i+j] += faultlab.SendNoise(conn)
					}
				})
			}
		}

		began := time.Now()
		for i := 0; time.Since(began) < 5*time.Second; i++ {
			write(fmt.Sprintf("noise-%d-", i))
		}
		cancel()
		running.Wait()

		for i, n := range sent {
			if n < 100_000 {
				t.Errorf("%d bytes of noise went to target %d, want at least 100000", n, i)
			}
		}
		if err := w.Connected(); err != nil {
			t.Error(err)
		}
		for _, m := range w.Nodes {
			if log := m.Proc.Stderr(); strings.Count(log, "\n") > 200 || strings.Contains(log, "panic") {
				t.Errorf("%s has logged %d lines, want at most 200 and no panic:\n%.4000s",
					m.Name, strings.Count(log, "\n"), log)
			}
		}
		t.Logf("bytes of noise: %v", sent)
	})
}

// stranger is a node that must not get in.
type stranger struct {
	w      *faultlab.Network
	name   string
	home   string
	host   *netlab.Host
	client *http.Client
	proc   *agentproc.Process
}

// startStranger starts a node on a host of its own, with flags that replace those of a proper one.
func startStranger(w *faultlab.Network, name string, flags ...string) *stranger {
	w.T.Helper()
	s := &stranger{w: w, name: name, home: w.Path("stranger-" + name)}
	m := &harness.Member{Name: name}
	s.host = w.Lab.Add()
	w.Hosts[m] = s.host
	if name != "n3" {
		w.Run("ca", "issue", "node", name, "--ca", w.Path("ca"), "--out", w.Path("tls"))
	}
	args := append(w.Flags(m), "--data-dir", s.home)
	delete(w.Hosts, m)

	unverified := &tls.Config{InsecureSkipVerify: true} // the test's own node, perhaps of another CA
	s.client = &http.Client{Transport: &http.Transport{DialContext: s.host.Dial, TLSClientConfig: unverified}}
	var err error
	s.proc, err = agentproc.Start(w.T.Context(), agentproc.Config{
		Args: append(args, flags...), Env: []string{"HOME=" + w.Home, "PATH=" + os.Getenv("PATH")}, Dir: w.Home,
		HTTP: s.client, Unready: true,
	})
	if err != nil {
		w.T.Fatal(err)
	}
	w.T.Cleanup(s.proc.Kill)
	return s
}

// says waits until the stranger has logged text.
func (s *stranger) says(text string) {
	s.w.T.Helper()
	s.w.Until(s.name+" says "+text, func() error {
		if log := s.proc.Stderr(); !strings.Contains(log, text) {
			return fmt.Errorf("it says:\n%s", log)
		}
		return nil
	})
}

// awaitClusterLog waits until one of the cluster's nodes has logged text.
func awaitClusterLog(w *faultlab.Network, text string) {
	w.T.Helper()
	w.Until("one of the nodes says "+text, func() error {
		for _, m := range w.Running() {
			if strings.Contains(m.Proc.Stderr(), text) {
				return nil
			}
		}
		return errors.New("none does")
	})
}

// end kills the stranger. It fails the test if the stranger was ready, or had a session, a vote or any record.
func (s *stranger) end() {
	t := s.w.T
	t.Helper()
	res, err := s.client.Get(s.proc.URL + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(res.Body)
	res.Body.Close()
	s.client.CloseIdleConnections()
	if res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("GET /readyz on %s = %s, want 503: %s", s.name, res.Status, body)
	}

	for _, m := range s.w.Running() {
		res, err := m.Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range res.Msg.GetMembers() {
			if p.GetName() == s.name && p.GetConnected() {
				t.Errorf("%s has a session with %s, want none", m.Name, p)
			}
		}
		if voters := res.Msg.GetVoters().GetNames(); len(voters) != len(s.w.Nodes) {
			t.Errorf("the voters on %s = %v, want %d", m.Name, voters, len(s.w.Nodes))
		}
	}

	s.proc.Kill()
	if dump := s.w.Run("journal", "dump", filepath.Join(s.home, s.name)); len(dump) > 0 {
		t.Errorf("the journal of %s has records, want none:\n%s", s.name, dump)
	}
	t.Logf("%s is not ready: %slogs:\n%s", s.name, body, s.proc.Stderr())
}

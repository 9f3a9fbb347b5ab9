//go:build long

package partition_test

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPartitionOfStreams blocks TCP to the third node. It and its Go clients must still reject revoked tokens within a
// second, and know that they are stale.
func TestPartitionOfStreams(t *testing.T) { withoutStreams(t, nil) }

func withoutStreams(t *testing.T, libraries []string) {
	s := applab.NewLibrarySiteOf(t, libraries, 3, 1, 30*time.Second)
	ctx, first, third := t.Context(), s.Nodes[1], s.Nodes[2]
	host := s.Hosts[third]

	// Gossip must also work with a rotated fingerprint key.
	added, err := first.Admin.FingerprintKeys(ctx, connect.NewRequest(
		&pb.FingerprintKeysRequest{Change: &pb.FingerprintKeysRequest_Add{Add: true}}))
	s.Must(err)
	_, err = first.Admin.FingerprintKeys(ctx, connect.NewRequest(
		&pb.FingerprintKeysRequest{Change: &pb.FingerprintKeysRequest_Use{Use: added.Msg.GetKeys()[1].GetId()}}))
	s.Must(err)

	// The applications share the host of the third node, so they cannot fail over.
	apps := map[string]applab.Endpoint{}
	for name, mode := range map[string]replica.Mode{"full": replica.Full, "filter": replica.Filter} {
		cfg := s.Config(host, name, mode)
		cfg.Addrs, cfg.MaxStaleness = []string{host.At(7950)}, 30*time.Second
		apps[name] = applab.GoFollower{Client: harness.OpenReplica(t, cfg)}
	}
	for _, command := range libraries {
		p := s.Launch(command, "reader", host)
		s.Must(p.Open(regexp.MustCompile(`,[^?]*`).ReplaceAllString(s.URL(s.Near, third), "")))
		apps[p.Name] = p
	}

	await := func(id string, want revocation.Status) {
		t.Helper()
		for name, app := range apps {
			s.Until(fmt.Sprintf("%s is %s for %s", id, want, name), func() error {
				if got, err := app.CheckToken(ctx, id); got != want {
					return fmt.Errorf("%s, %v", got, err)
				}
				return nil
			})
		}
	}

	// arrives revokes the ids concurrently. All applications must reject them within a second.
	arrives := func(write func(id string) error, ids ...string) {
		t.Helper()
		for _, id := range ids {
			await(id, revocation.Active) // the libraries cache that
		}
		var writers sync.WaitGroup
		for _, id := range ids {
			writers.Go(func() {
				if err := write(id); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		began := time.Now()
		for _, id := range ids {
			await(id, revocation.Revoked)
		}
		t.Logf("%s: rejected after %s", ids[0], time.Since(began))
		if took := time.Since(began); took > time.Second {
			t.Errorf("%s is rejected after %s, want at most 1 s", ids[0], took)
		}
	}

	s.Run("ca", "issue", "client", "sub", "--role", "subscriber,writer", "--ca", "ca", "--out", "tls", "--force")
	cfg := s.Config(s.Hosts[first], "writer", replica.Full)
	cfg.Addrs = []string{s.Hosts[first].At(7950)}
	writer := harness.OpenReplica(t, cfg)
	token := func(id string) error { return applab.GoFollower{Client: writer}.EndSession(ctx, id, false) }
	user := func(id string) error { return applab.GoFollower{Client: writer}.EndSession(ctx, id, true) }
	await("good", revocation.Active)

	// Each kind of revocation arrives without TCP.
	host.Drop(faultlab.AllTCP)
	arrives(token, "token")
	arrives(user, "cutoff")
	arrives(func(id string) error {
		_, err := writer.Block(ctx, replica.Match{"iss": harness.Issuer, "sub": id})
		return err
	}, "block")
	exempt := harness.SignHS256(applab.AppSecret, fmt.Sprintf(
		`{"iss":%q,"sub":"others","jti":"exempt","iat":%d,"exp":%d}`,
		harness.Issuer, applab.FirstLogin.Unix(), applab.FirstLogin.Add(time.Hour).Unix()))
	arrives(func(string) error {
		_, err := writer.LogoutOtherDevices(ctx, exempt)
		return err
	}, "others")
	var many []string
	for i := range 80 {
		many = append(many, fmt.Sprint("concurrent-", i))
	}
	arrives(user, many...)

	s.Until("the streams have timed out", func() error {
		if n := harness.MetricOf(t, third, `revokd_replication_sessions{kind="node"}`); n != "0" {
			return fmt.Errorf("%s sessions", n)
		}
		return nil
	})
	// The node lags now, and sheds its connections again and again. Its clients must not back off further each time.
	pace := time.Tick(100 * time.Millisecond)
	for i, began := 0, time.Now(); time.Since(began) < 7*time.Second; i++ {
		arrives(token, fmt.Sprint("late-", i))
		<-pace
	}

	// Without any packets from the writing node, the remaining node relays the gossip.
	host.Drop(faultlab.AllTCP, "ip saddr "+s.Hosts[first].Addr.String())
	arrives(user, "relayed")

	// Gossip does not make the node's view fresh.
	for limit, want := range map[time.Duration]pb.Verdict{
		30 * time.Second: pb.Verdict_VERDICT_ACTIVE, 4 * time.Second: pb.Verdict_VERDICT_UNKNOWN,
	} {
		res, err := third.API.Check(ctx, connect.NewRequest(&pb.CheckRequest{
			Subject: &pb.CheckRequest_Token{Token: exempt}, MaxStaleness: durationpb.New(limit),
		}))
		s.Must(err)
		if res.Msg.GetVerdict() != want {
			t.Errorf("Check of the exempt token with MaxStaleness %s = %v, want %s", limit, res.Msg, want)
		}
	}

	status, err := s.Faults.Status(third)
	s.Must(err)
	n := status.GetReplication().GetGossiped()
	metric := harness.MetricOf(t, third, "revokd_replication_records_gossiped_total")
	if n < 2*uint64(len(many)) || fmt.Sprint(n) != metric {
		t.Errorf("gossiped records: %d in the status, %s in the metric, want the same and at least %d",
			n, metric, 2*len(many))
	}
}

// A node that removes a CA or a secret takes no gossip from nodes whose certificates it cannot check again, because
// their connections are gone. Open connections that are still trusted keep their gossip.
func TestPartitionOfStreamsAndLockout(t *testing.T) {
	for file, next := range map[string]func(*faultlab.Network) string{
		"tls/ca.crt": func(w *faultlab.Network) string {
			w.Run("ca", "init", "--cluster", "lab", "--out", "ca2")
			return harness.ReadFile(w.T, w.Path("ca2/ca.crt"))
		},
		"cluster.secret": func(w *faultlab.Network) string {
			return string(w.Run("secret", "next", "--cluster-secret-file", "cluster.secret"))
		},
	} {
		t.Run(file, func(t *testing.T) {
			if file == "cluster.secret" {
				t.Setenv("REVOKD_NEMESIS_SECRET", "1")
			}
			w := newNetwork(t, 3)
			w.Form()
			third, original := w.Nodes[2], harness.ReadFile(t, w.Path(file))
			reload := func(text string) {
				w.WriteFile(file, text)
				before := strings.Count(third.Proc.Stderr(), "reloaded")
				if err := third.Proc.Signal(syscall.SIGHUP); err != nil {
					t.Fatal(err)
				}
				w.Until("the reload", func() error {
					if strings.Count(third.Proc.Stderr(), "reloaded") == before {
						return fmt.Errorf("%s has not logged it", third.Name)
					}
					return nil
				})
			}
			revoke := func(id string, ack pb.AckLevel) {
				w.Until(id+" is acknowledged", func() error {
					return harness.Revoke(t.Context(), w.Nodes[0].API, id, &pb.WriteOptions{Ack: ack})
				})
			}
			block := func(id string) {
				revoke(id, pb.AckLevel_ACK_LEVEL_ALL)
				w.Hosts[third].Drop(faultlab.AllTCP)
			}

			// Adding a CA or a secret does not interrupt gossip.
			block("connected")
			reload(original + next(w))
			revoke("added", pb.AckLevel_ACK_LEVEL_QUORUM)
			w.AwaitRevoked([]string{"added"})

			// Gossip outlasts the sessions.
			w.Hosts[third].Heal()
			time.Sleep(30 * time.Second) // for so long after any reload, gossip needs a session
			block("connected once more")
			w.Until("the sessions have ended", func() error {
				res, err := third.HTTP.Get(third.Proc.URL + "/metrics")
				if err != nil {
					return err
				}
				text, err := harness.ReadBody(res)
				if strings.Contains(text, "\nrevokd_peer_view_age_seconds{") {
					return fmt.Errorf("%s has a session", third.Name)
				}
				return err
			})
			revoke("without a session", pb.AckLevel_ACK_LEVEL_QUORUM)
			w.AwaitRevoked([]string{"without a session"})

			// After a removal, gossip from nodes without a session is refused.
			reload(original)
			revoke("removed", pb.AckLevel_ACK_LEVEL_QUORUM)
			time.Sleep(time.Second) // in which gossip would arrive
			if res, err := w.Check(third, "removed"); err != nil || res.GetVerdict() == pb.Verdict_VERDICT_REVOKED {
				t.Fatalf("Check after the removal = %v, %v, want the gossiped revocation ignored", res, err)
			}

			// A new session authenticates the peers again.
			w.Hosts[third].Heal()
			block("connected again")
			revoke("authenticated", pb.AckLevel_ACK_LEVEL_QUORUM)
			w.AwaitRevoked([]string{"removed", "authenticated"})
		})
	}
}

//go:build long

package faultlab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// Slack is how long a node enforces a revocation beyond its ExpiresAt.
const Slack = 10 * time.Minute

// The load of a trial.
const (
	writePause   = 15 * time.Millisecond // between writes of one writer, of which each node has two
	nodePause    = 20 * time.Millisecond // between batches of checks on a node
	nodeBatch    = 100
	clientPause  = 10 * time.Millisecond // between bursts of checks of an embedded client
	clientBurst  = 1000
	askingBurst  = 20              // for a client in Filter mode, which must ask a node about each revoked token
	bulkMessage  = 500             // revocations in one message of a stream
	bulkStreams  = 2               // concurrent streams
	bulkWindow   = 8               // unacknowledged messages of one stream
	writeTimeout = 5 * time.Second // a write may have to wait out a lease
)

// Mark is one attempt to revoke a token. The token has the attempt's id in every claim; see [TokenNamed].
type Mark struct {
	*history.Revocation
	claim string
}

// Generation changes whenever a node's process is ended, so that an answer can be attributed to one process.
type Generation struct{ atomic.Uint32 }

// Trial is a cluster under load. Its Judge records all answers and checks them against the guarantees.
type Trial struct {
	*Network
	Judge   *history.Judge
	Seed    uint64
	clients []*embedded
	Starts  map[*harness.Member]*Generation

	writeGate sync.RWMutex       // read-locked for each write; Settle locks it to pause the writers
	Stop      context.CancelFunc // ends the load
	Working   sync.WaitGroup     // the goroutines of the load

	Mu     sync.RWMutex // guards what follows
	Marks  []Mark       // all attempts so far
	judged int          // how many of Marks have been checked by Settle

	latest       atomic.Pointer[Mark] // the attempt that has returned last
	bulkAttempts atomic.Int64         // the number of attempts that streams have made

	Faults
}

// embedded is a client on a host of its own.
type embedded struct {
	*replica.Client
	name string
	host *netlab.Host
}

// NewTrial starts a cluster of n nodes, two full replicas and one client in Filter mode. The program must have the
// build tag faults. behind is how far the time of a node may lag.
func NewTrial(t *testing.T, n int, program string, seed uint64, behind time.Duration) *Trial {
	t.Helper()
	w := NewNetworkOf(t, n, program, true)
	w.Run("ca", "issue", "client", "sub", "--role", "subscriber", "--ca", w.Path("ca"), "--out", w.Path("tls"))
	w.Form()

	tr := &Trial{
		Network: w, Seed: seed, Starts: map[*harness.Member]*Generation{},
		Judge: history.New(history.Config{MaxStaleness: Staleness, Reconnect: Reconnect, Slack: Slack, Behind: behind}),
	}
	for _, m := range w.Nodes {
		tr.Starts[m] = &Generation{}
	}
	for i, mode := range []replica.Mode{replica.Full, replica.Full, replica.Filter} {
		tr.clients = append(tr.clients, tr.embed(fmt.Sprint("c", i+1), mode))
	}
	tr.Faults.Init(tr)
	return tr
}

// Config returns the configuration of a Go client that connects from a host to all nodes.
func (w *Network) Config(h *netlab.Host, name string, mode replica.Mode) replica.Config {
	w.T.Helper()
	tls, err := replica.LoadTLS(w.Path("tls/sub.crt"), w.Path("tls/sub.key"), w.Path("tls/ca.crt"))
	if err != nil {
		w.T.Fatal(err)
	}

	cfg := replica.Config{
		Name: name, Mode: mode, TLS: cmp.Or(w.secret.clientTLS(), tls), MaxStaleness: Staleness,
		ProbeEvery: 300 * time.Millisecond,
		Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
			defer cancel()
			return h.Dial(ctx, network, addr)
		},
	}
	for _, m := range w.Nodes {
		cfg.Addrs = append(cfg.Addrs, w.Hosts[m].At(7950))
	}
	return cfg
}

func (tr *Trial) embed(name string, mode replica.Mode) *embedded {
	tr.T.Helper()
	e := &embedded{name: name, host: tr.Lab.Add()}
	e.Client = harness.OpenReplica(tr.T, tr.Config(e.host, name, mode))
	return e
}

// StartLoad starts two writers and a checker for each node, a checker for each client, and bulk streams that together
// write rate records a second.
func (tr *Trial) StartLoad(rate int) {
	ctx, cancel := context.WithCancel(tr.T.Context())
	tr.Stop = cancel
	for i, m := range tr.Nodes {
		for w := range 2 {
			tr.Working.Go(func() { tr.write(ctx, m, w) })
		}
		tr.Working.Go(func() { tr.checkNode(ctx, m, rand.New(rand.NewPCG(tr.Seed, uint64(i)))) })
	}
	for i, c := range tr.clients {
		tr.Working.Go(func() { tr.checkClient(ctx, c, rand.New(rand.NewPCG(tr.Seed, 100+uint64(i)))) })
	}
	for i := range bulkStreams {
		tr.Working.Go(func() { tr.bulk(ctx, i, rate/bulkStreams) })
	}
}

// StopLoad ends the load.
func (tr *Trial) StopLoad() {
	tr.Stop()
	tr.Working.Wait()
}

// Attempt records the start of a revocation, and makes it available to the checkers.
func (tr *Trial) Attempt(claim, id string, expires time.Duration) Mark {
	m := Mark{tr.Judge.Invoke(id, expires), claim}
	tr.Mu.Lock()
	tr.Marks = append(tr.Marks, m)
	tr.Mu.Unlock()
	return m
}

// recordOutcome records the outcome of an attempt.
func (tr *Trial) recordOutcome(m Mark, err error) {
	switch {
	case err == nil:
		tr.Judge.End(m.Revocation, history.Quorum)
		tr.latest.Store(&m)
	case connect.CodeOf(err) == connect.CodeInvalidArgument:
		tr.Judge.End(m.Revocation, history.Refused)
	default:
		tr.Judge.End(m.Revocation, history.Unsure)
	}
}

// write makes quorum writes of several kinds at a node until ctx ends.
func (tr *Trial) write(ctx context.Context, m *harness.Member, writer int) {
	options := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM, AckTimeout: durationpb.New(writeTimeout)}
	for i := 0; ctx.Err() == nil; i++ {
		tr.writeGate.RLock()
		claim, lives := "jti", time.Hour
		switch i % 10 {
		case 0:
			claim, lives = "sub", 24*time.Hour
		case 1:
			claim, lives = "sid", time.Duration(3+i%7)*time.Second // expires during the run, but Slack applies
		case 2:
			claim, lives = "client_id", time.Hour // a block
		case 3:
			lives = 1000 * 24 * time.Hour // out of bounds: refused
		}

		id := fmt.Sprintf("%s-%d-%d", m.Name, writer, i)
		mk := tr.Attempt(claim, id, tr.Judge.Now()+lives)
		match := &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, claim: id}}
		end := timestamppb.New(time.Now().Add(lives))

		// Requests that have begun are finished, so that it is known what became of them.
		call, cancel := context.WithTimeout(tr.T.Context(), 2*writeTimeout)
		var err error
		var res *connect.Response[revokdv1.RevokeResponse]
		if claim == "client_id" {
			res, err = m.API.Block(call, connect.NewRequest(&revokdv1.BlockRequest{
				Match: match, ExpiresAt: end, Options: options,
			}))
		} else {
			req := &revokdv1.RevokeRequest{
				Target: &revokdv1.RevokeRequest_Match{Match: match}, ExpiresAt: end, Options: options,
			}
			if claim == "sub" {
				req.ExpiresAt = nil
			}
			res, err = m.API.Revoke(call, connect.NewRequest(req))
		}
		cancel()

		if err == nil && res.Msg.GetOutcome() == revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED {
			tr.T.Errorf("%s at %s: a revocation until %s is ALREADY_EXPIRED, want it stored",
				m.Name, tr.Judge.Now(), mk.Expires())
			err = errors.New("already expired")
		}
		tr.recordOutcome(mk, err)
		tr.writeGate.RUnlock()
		time.Sleep(writePause) // the rate of the load
	}
}

// bulk writes rate records a second, in short streams that go to each node in turn.
func (tr *Trial) bulk(ctx context.Context, first, rate int) {
	pace := time.NewTicker(time.Second * bulkMessage / time.Duration(max(1, rate)))
	defer pace.Stop()
	for i := first; ctx.Err() == nil; i++ {
		tr.writeGate.RLock()
		tr.stream(ctx, tr.Nodes[i%len(tr.Nodes)], pace.C, min(10, max(1, rate/bulkMessage)))
		tr.writeGate.RUnlock()
		time.Sleep(writePause) // a node that is away refuses at once
	}
}

// stream writes one stream, a message for each tick of pace, and records the outcome of each revocation.
func (tr *Trial) stream(ctx context.Context, m *harness.Member, pace <-chan time.Time, messages int) {
	call, cancel := context.WithTimeout(tr.T.Context(), 10*time.Second+writeTimeout)
	defer cancel()
	s := m.API.RevokeStream(call)

	var sent []Mark // owned by the sending goroutine until it ends
	done := 0
	room := make(chan struct{}, bulkWindow)
	over := make(chan struct{})
	var sending sync.WaitGroup
	sending.Go(func() {
		defer func() { _ = s.CloseRequest() }() // Receive says what was wrong
		for range messages {
			select {
			case <-pace:
			case <-ctx.Done():
				return
			case <-over:
				return
			}
			select {
			case room <- struct{}{}:
			case <-over:
				return
			}

			req := &revokdv1.RevokeStreamRequest{}
			if len(sent) == 0 {
				req.Options = &revokdv1.WriteOptions{
					Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM, AckTimeout: durationpb.New(writeTimeout),
				}
			}
			end := harness.InAnHour()
			for range bulkMessage {
				id := fmt.Sprintf("bulk-%d", tr.bulkAttempts.Add(1))
				sent = append(sent, tr.Attempt("jti", id, tr.Judge.Now()+time.Hour-time.Second))
				req.Items = append(req.Items, &revokdv1.RevokeRequest{
					Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "jti": id}}}, ExpiresAt: end,
				})
			}
			if s.Send(req) != nil {
				return
			}
		}
	})

	// Each acknowledged message makes room for another. Only a clean end of the stream confirms a quorum.
	outcome := history.Unsure
	for {
		res, err := s.Receive()
		if err != nil {
			if errors.Is(err, io.EOF) && done > 0 {
				outcome = history.Quorum
			}
			break
		}
		for _, e := range res.GetErrors() {
			tr.T.Errorf("RevokeStream on %s refuses an item: %v, want all accepted", m.Name, e)
		}
		for ; done < int(res.GetAcknowledged()); done++ { // on one disk
			if (done+1)%bulkMessage == 0 {
				<-room
			}
		}
	}

	close(over)
	sending.Wait()
	_ = s.CloseResponse() // it has ended
	for i, mk := range sent {
		if i >= done {
			outcome = history.Unsure
		}
		tr.Judge.End(mk.Revocation, outcome)
	}
}

// Settle pauses the writers and waits until all nodes are connected, acknowledge writes, and have the same number of
// records. It then calls [Trial.CheckFinal] with the attempts since the last call and a sample of all attempts.
func (tr *Trial) Settle(round string, rng *rand.Rand) {
	t := tr.T
	t.Helper()
	tr.writeGate.Lock()
	defer tr.writeGate.Unlock()

	tr.Until("all nodes have found each other", tr.Connected)
	for _, m := range tr.Nodes {
		tr.Until(m.Name+" has all acknowledge", func() error {
			receipt, err := tr.Revoke(t.Context(), m, "settled-"+round+"-"+m.Name, &revokdv1.WriteOptions{
				Ack: revokdv1.AckLevel_ACK_LEVEL_ALL,
			})
			if err != nil {
				return fmt.Errorf("%w; %v%s", err, receipt, tr.describeViews())
			}
			return nil
		})
	}
	tr.Until("all nodes have as many records", tr.sameRecordCounts)

	tr.Mu.RLock()
	marks := append([]Mark(nil), tr.Marks[tr.judged:]...)
	for range 5000 {
		marks = append(marks, tr.Marks[rng.IntN(len(tr.Marks))])
	}
	tr.judged = len(tr.Marks)
	tr.Mu.RUnlock()
	tr.CheckFinal(marks)
}

// describeViews describes each node's member list and replication status, for a failure message.
func (tr *Trial) describeViews() string {
	var b strings.Builder
	for _, m := range tr.Nodes {
		res, err := m.Admin.Members(tr.T.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			fmt.Fprintf(&b, "\n%s: %v", m.Name, err)
			continue
		}
		for _, p := range res.Msg.GetMembers() {
			fmt.Fprintf(&b, "\n%s: %v", m.Name, p)
		}
		if st, err := m.API.Status(tr.T.Context(), connect.NewRequest(&revokdv1.StatusRequest{})); err == nil {
			fmt.Fprintf(&b, "\n%s: %d records, %v", m.Name, st.Msg.GetRecords(), st.Msg.GetReplication())
		}
	}
	return b.String()
}

// CheckFinal checks the attempts at all nodes and clients. The cluster must have settled, so that each acknowledged
// revocation is due everywhere.
func (tr *Trial) CheckFinal(marks []Mark) {
	t := tr.T
	t.Helper()
	for _, m := range tr.Nodes {
		seen := tr.Topology.Recorder(m.Name, tr.Hosts[m])
		for batch := range slices.Chunk(marks, 1000) {
			if err := tr.ask(t.Context(), m, tr.Starts[m].Load(), seen, batch, nil, true); err != nil {
				t.Fatalf("CheckBatch on %s: %v", m.Name, err)
			}
		}
	}

	for _, e := range tr.clients {
		tr.Until(e.name+" is fresh", func() error {
			if s := e.Status(); s.Node == "" || s.QuorumAge > Staleness/2 || s.Behind > 0 {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})

		some := marks
		if e == tr.clients[2] {
			some = marks[max(0, len(marks)-500):]
		}
		seen := tr.Topology.Recorder(e.name, e.host)
		c := harness.ClaimsOf("", time.Now().Add(-30*time.Minute))
		for _, mk := range some {
			// A client in Filter mode answers Unknown for a while after a node has timed out. The judge gets the last
			// verdict in any case.
			var v revocation.Status
			_ = wait.Poll(harness.Patience, 50*time.Millisecond, func() error {
				v = e.Check(TokenNamed(c, mk.ID)).Status
				if v == revocation.Unknown {
					return errors.New("the verdict is unknown")
				}
				return nil
			})
			seen.Final(mk.Revocation, v)
		}
	}
}

// sameRecordCounts returns nil if all nodes have the same number of records. It allows for records that are just
// expiring, which the nodes evict at different times because their clocks differ.
func (tr *Trial) sameRecordCounts() error {
	var counts []int64
	for _, m := range tr.Nodes {
		st, err := m.API.Status(tr.T.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		counts = append(counts, st.Msg.GetRecords())
	}
	if countExpiring := tr.countExpiring(); slices.Max(counts)-slices.Min(counts) > countExpiring {
		return fmt.Errorf("%v, of which %d may be gone on some", counts, countExpiring)
	}
	return nil
}

// countExpiring returns how many attempts some nodes may have evicted and others not yet.
func (tr *Trial) countExpiring() (n int64) {
	now := tr.Judge.Now()
	tr.Mu.RLock()
	defer tr.Mu.RUnlock()
	for _, mk := range tr.Marks {
		if over := mk.Expires() + Slack; over < now+5*time.Second && over > now-time.Minute {
			n++
		}
	}
	return n
}

// runOn runs the program on a host.
func (tr *Trial) runOn(h *netlab.Host, args ...string) error {
	args = append(append(h.Command(), tr.Program), args...)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = []string{"HOME=" + tr.Home, "PATH=" + os.Getenv("PATH")}, tr.Home
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

//go:build long

package lostwrites_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// change is a write that changes the verdict on the token that has id in its claims.
type change struct {
	name string
	to   revocation.Status
	// prepare writes what the change needs, and returns the call that makes it with these options.
	prepare func(w *faultlab.Network, id string, o *revokdv1.WriteOptions) func(context.Context) error
}

var (
	ackAll = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}

	// changes are made at the first node.
	changes = []change{
		{"revocation", revocation.Revoked, prepareRevocation},
		{"unblock", revocation.Active, prepareUnblock},
		{"withdrawal", revocation.Active, prepareWithdrawal},
	}
)

func prepareRevocation(w *faultlab.Network, id string, o *revokdv1.WriteOptions) func(context.Context) error {
	req := &revokdv1.RevokeRequest{ // with a fixed expiry, so that a retry is covered
		Target: &revokdv1.RevokeRequest_Match{Match: faultlab.MatchOf("jti", id)}, ExpiresAt: harness.InAnHour(),
		Options: o,
	}
	return func(ctx context.Context) error {
		_, err := w.Nodes[0].API.Revoke(ctx, connect.NewRequest(req))
		return err
	}
}

func prepareUnblock(w *faultlab.Network, id string, o *revokdv1.WriteOptions) func(context.Context) error {
	api, match := w.Nodes[0].API, faultlab.MatchOf("sub", id)
	block := &revokdv1.BlockRequest{Match: match, ExpiresAt: harness.InAnHour(), Options: ackAll}
	if _, err := api.Block(w.T.Context(), connect.NewRequest(block)); err != nil {
		w.T.Fatal(err)
	}
	return func(ctx context.Context) error {
		_, err := api.Unblock(ctx, connect.NewRequest(&revokdv1.UnblockRequest{Match: match, Options: o}))
		return err
	}
}

func prepareWithdrawal(w *faultlab.Network, id string, o *revokdv1.WriteOptions) func(context.Context) error {
	api, match := w.Nodes[0].API, faultlab.MatchOf("sub", id)
	mistake := &revokdv1.RevokeRequest{
		Target: &revokdv1.RevokeRequest_Match{Match: match}, Options: ackAll,
		Below: &revokdv1.Below{Claim: "token_version", Value: 7000},
	}
	if _, err := api.Revoke(w.T.Context(), connect.NewRequest(mistake)); err != nil {
		w.T.Fatal(err)
	}
	return func(ctx context.Context) error {
		req := &revokdv1.WithdrawRequest{
			Match: match, Options: &revokdv1.WriteOptions{Ack: o.GetAck()},
			Remains: &revokdv1.WithdrawRequest_Below{Below: &revokdv1.Below{Claim: "token_version", Value: 7}},
		}
		_, err := api.Withdraw(ctx, connect.NewRequest(req))
		if code := confirmationOf(err); code != "" {
			req.Options.Confirmation = code
			_, err = api.Withdraw(ctx, connect.NewRequest(req))
		}
		return err
	}
}

// confirmationOf returns the code with which a refused request may be repeated, if err has one.
func confirmationOf(err error) string {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			v, _ := d.Value()
			if c, ok := v.(*revokdv1.Confirmation); ok {
				return c.GetCode()
			}
		}
	}
	return ""
}

func payloadOf(id string) []byte {
	now := time.Now().Unix()
	return fmt.Appendf(nil, `{"iss":%q,"jti":%q,"sub":%q,"token_version":7,"iat":%d,"exp":%d}`,
		harness.Issuer, id, id, now-60, now+3600)
}

// checkOn returns a node's answer about the token of a change, or nil if it gives none.
func checkOn(w *faultlab.Network, m *harness.Member, id string) *revokdv1.CheckResponse {
	req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payloadOf(id)}}
	res, err := m.API.Check(w.T.Context(), connect.NewRequest(req))
	if err != nil {
		return nil
	}
	return res.Msg
}

// verdictsOn returns the verdicts on the token of a change: first that of c, and then those of the nodes.
func verdictsOn(w *faultlab.Network, c *replica.Client, id string) []revocation.Status {
	claims, err := revocation.ParseClaims(payloadOf(id))
	if err != nil {
		w.T.Fatal(err)
	}
	all := []revocation.Status{c.Check(claims).Status}
	for _, m := range w.Nodes {
		all = append(all, faultlab.Verdicts[checkOn(w, m, id).GetVerdict()])
	}
	return all
}

// unanimous reports whether all verdicts are want.
func unanimous(all []revocation.Status, want revocation.Status) bool {
	return !slices.ContainsFunc(all, func(v revocation.Status) bool { return v != want })
}

// awaitVerdict waits until c and all nodes give this verdict on the token of a change.
func awaitVerdict(w *faultlab.Network, c *replica.Client, id string, want revocation.Status) {
	w.T.Helper()
	w.Until(fmt.Sprintf("%s is %s everywhere", id, want), func() error {
		if all := verdictsOn(w, c, id); !unanimous(all, want) {
			return fmt.Errorf("the replica and the nodes say %v", all)
		}
		return nil
	})
}

// crash kills nodes at the same moment, and gives them good disks.
func crash(w *faultlab.Network, nodes ...*harness.Member) {
	for _, m := range nodes {
		harness.Freeze(w.T, m.Proc)
	}
	for _, m := range nodes {
		m.Proc.Kill()
		w.Fault(m, "")
	}
}

// awaitWritable waits until all nodes acknowledge a write of the first one.
func awaitWritable(w *faultlab.Network) {
	w.T.Helper()
	w.Until("all nodes acknowledge a write", func() error {
		return harness.Revoke(w.T.Context(), w.Nodes[0].API, fmt.Sprintf("%x", harness.RandomBytes(8)), ackAll)
	})
}

// replicaOfFirst opens a Go client that follows only the first node, and so gets whatever that node sends.
func replicaOfFirst(w *faultlab.Network) *replica.Client {
	w.Run("ca", "issue", "client", "sub", "--role", "subscriber", "--ca", w.Path("ca"), "--out", w.Path("tls"))
	cfg := w.Config(w.Lab.Add(), "replica", replica.Full)
	cfg.Addrs, cfg.MaxBackoff = cfg.Addrs[:1], 200*time.Millisecond
	return harness.OpenReplica(w.T, cfg)
}

// mishap is what happens to a write for which the disk hangs.
type mishap struct {
	name string
	disk string // how it hangs
	then string // how it fails afterwards; empty: it goes on hanging
	kill bool   // the node is killed
	kind string // otherwise the caller gets this kind of error, and the disk recovers
}

var mishaps = []mishap{
	{name: "power cut", disk: "hang-write", kill: true},
	{name: "kill during fsync", disk: "hang-fsync", kill: true}, // the record stays in the page cache
	{name: "full disk", disk: "hang-write", then: "ENOSPC", kind: "disk_full"},
	{name: "hung fsync", disk: "hang-fsync", kind: "disk"},
}

// TestLostWrites: a node crashes between sending and fsync, or its disk fills up or hangs there. The write is not
// acknowledged, the nodes converge, and a retry is durable.
func TestLostWrites(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	for name, programs := range map[string][]string{
		"cluster": {"", "", ""},
		"mixed":   {"", old, old},
		"single":  {""},
	} {
		t.Run(name, func(t *testing.T) {
			// The audit log's refusal on a full disk would hide an acknowledgement.
			w := faultlab.NewNetworkOf(t, len(programs), harness.Program(t, "faults"), true,
				"--audit-on-failure", "continue")
			for i, m := range w.Nodes {
				m.Program = programs[i]
			}
			w.Form()
			c := replicaOfFirst(w)

			for _, mishap := range mishaps {
				for _, change := range changes {
					writeDuringFault(w, c, mishap, change)
				}
			}
			awaitWritable(w)
			w.StopAndCompare(-1)
		})
	}
}

// writeDuringFault makes a change at the first node, which c follows, while that node's disk fails.
func writeDuringFault(w *faultlab.Network, c *replica.Client, mishap mishap, change change) {
	t, writer := w.T, w.Nodes[0]
	id, relaxes := change.name+" and "+mishap.name, change.to == revocation.Active
	t.Log(id)
	awaitWritable(w)
	// The weakest level asks for nothing but the disk that fails.
	call := change.prepare(w, id, &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL})
	if relaxes {
		awaitVerdict(w, c, id, revocation.Revoked)
	} else {
		awaitVerdict(w, c, id, revocation.Active)
	}

	// While the disk hangs, a revocation spreads, a write that relaxes a rule does not, and neither is acknowledged.
	w.Fault(writer, "disk="+mishap.disk)
	time.Sleep(harness.FaultDelay) // until the node has read the fault
	answer := make(chan error, 1)
	go func() { answer <- call(t.Context()) }()
	awaitVerdict(w, c, id, revocation.Revoked)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	err := call(ctx)
	cancel()
	if connect.CodeOf(err) != connect.CodeDeadlineExceeded || len(answer) > 0 {
		t.Fatalf("%s: while the disk hangs, the call has %d answers and a retry gets %v, want 0 and a timeout",
			id, len(answer), err)
	}
	if all := verdictsOn(w, c, id); !unanimous(all, revocation.Revoked) {
		t.Fatalf("%s: while the disk hangs, the replica and the nodes say %v, want revoked", id, all)
	}
	rule := checkOn(w, writer, id).GetRule()

	// The node crashes or its disk fails, and the caller gets an error.
	if mishap.then != "" {
		w.Fault(writer, "disk="+mishap.then)
	}
	if mishap.kill {
		crash(w, writer)
		if !relaxes && mishap.disk == "hang-write" && w.OnDisk(writer, rule) {
			t.Fatalf("%s: the crash has not lost the record", id)
		}
	}
	if err := <-answer; err == nil || !mishap.kill && harness.ErrorKind(err) != mishap.kind {
		t.Fatalf("%s: the call returns %v, want an error (of kind %q unless the node is killed)", id, err, mishap.kind)
	}
	w.Fault(writer, "")
	if mishap.kill {
		w.Boot(writer)
	}

	// The write may be in force or not, but the nodes agree on it.
	awaitWritable(w)
	w.Until(id+": the nodes and the replica converge", func() error {
		all := verdictsOn(w, c, id)
		ofReplica, ofNodes := all[0], all[1:]
		switch {
		case relaxes && ofReplica == revocation.Active && unanimous(ofNodes, revocation.Revoked):
			t.Fatalf("%s: the replica accepts a token that the nodes reject", id)
		case unanimous(all, revocation.Revoked), relaxes && unanimous(all, revocation.Active):
			return nil
		case !relaxes && mishap.kill && slices.Equal(all, []revocation.Status{revocation.Revoked, revocation.Active}):
			return nil // a single node has lost the revocation, and replicas send no records
		}
		return fmt.Errorf("the replica and the nodes say %v", all)
	})

	// A retry is durable at once, also if it finds the record in memory. That of a withdrawal which is in force is told
	// that nothing is left to take back.
	withdrawn := change.name == "withdrawal" &&
		faultlab.Verdicts[checkOn(w, writer, id).GetVerdict()] == revocation.Active
	err = call(t.Context())
	if err != nil && (!withdrawn || harness.ErrorKind(err) != "no_rule") {
		t.Fatalf("%s: the retry returns %v, want success", id, err)
	}
	rule = checkOn(w, writer, id).GetRule()
	crash(w, w.Nodes...)
	if !relaxes && !w.OnDisk(writer, rule) {
		t.Fatalf("%s: the disk lacks the acknowledged retry", id)
	}
	w.Form()
	awaitVerdict(w, c, id, change.to)
}

// TestLostWritesAcrossReleases: the data directories of the last release are upgraded, written to, and rolled back,
// with a crash of all nodes under load after each step. Nothing that was acknowledged is lost. The same goes for an
// upgrade of the data of 0.5, the last release whose stored version vector omits the node's own origins.
func TestLostWritesAcrossReleases(t *testing.T) {
	today := harness.Program(t, "faults")
	t.Run("promised", func(t *testing.T) {
		old := harness.PromisedProgram(t, "faults")
		crashAcrossReleases(t, 0, old, today, today, old, today)
	})
	t.Run("0.5", func(t *testing.T) { crashAcrossReleases(t, 1, harness.ReleaseProgram(t, "0.5", ""), today, today) })
}

// crashAcrossReleases runs one program after the other on the same data directories. A Go client of today follows the
// first node from the step replicaFrom on.
func crashAcrossReleases(t *testing.T, replicaFrom int, programs ...string) {
	today := harness.Program(t, "faults")
	for name, nodes := range map[string]int{"cluster": 3, "single": 1} {
		t.Run(name, func(t *testing.T) {
			w := faultlab.NewNetworkOf(t, nodes, today, true)
			var c *replica.Client
			var acked []harness.Entry
			want := map[string]revocation.Status{}

			for step, program := range programs {
				for _, m := range w.Nodes {
					m.Program = program
				}
				w.Form()
				if step == replicaFrom {
					c = replicaOfFirst(w)
				}
				awaitWritable(w)

				for _, m := range w.Nodes {
					if lost := harness.Lost(t, m.API, acked); len(lost) > 0 {
						t.Fatalf("step %d: %s lacks %d of %d revocations", step, m.Name, len(lost), len(acked))
					}
					harness.ExpectUnsentActive(t, m.API, step)
				}
				for id, verdict := range want {
					awaitVerdict(w, c, id, verdict)
				}
				if step == len(programs)-1 {
					break
				}

				for _, change := range changes {
					id := fmt.Sprint(change.name, " in step ", step)
					if err := change.prepare(w, id, nil)(t.Context()); err != nil {
						t.Fatalf("writing the %s: %v", id, err)
					}
					want[id] = change.to
				}
				acked = append(acked, crashUnderLoad(w, step)...)
			}
			awaitWritable(w)
			w.StopAndCompare(-1)
		})
	}
}

// crashUnderLoad kills all nodes while the first one, if its program follows the control file, has sent records that
// its disk lacks. It returns the revocations that were acknowledged.
func crashUnderLoad(w *faultlab.Network, round int) []harness.Entry {
	writer, h := w.Nodes[0], harness.NewLedger(round)
	var writing sync.WaitGroup
	writing.Go(func() {
		if err := h.Write(w.T.Context(), writer.API); err != nil {
			w.T.Error(err)
		}
	})
	harness.WaitFor(w.T, "revocations are acknowledged", func() error {
		if n := h.Acknowledged(); n < 1000 {
			return fmt.Errorf("only %d", n)
		}
		return nil
	})

	w.Fault(writer, "disk=hang-write")
	time.Sleep(2 * harness.FaultDelay) // the writes after that are sent
	crash(w, w.Nodes...)
	writing.Wait()
	return h.Acked
}

//go:build long

package compat_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	redigo "github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// forEachRelease runs a subtest for each release.
func forEachRelease(t *testing.T, test func(t *testing.T, version string), versions ...string) {
	for _, version := range versions {
		t.Run(version, func(t *testing.T) { test(t, version) })
	}
}

// hasParts reports whether a release has parts (auxiliary records, see docs/contributing/adr/0015), rotation marks, and
// Redis values in its records.
func hasParts(version string) bool { return version != "0.1" && version != "0.2" }

// event is a kind of revocation, made with the command line.
type event struct {
	denied, spared []string   // the claims of a token that it revokes and of one that it spares; ID is a unique name
	does           [][]string // commands; DENIED and SPARED stand for the tokens
}

var events = map[string]event{
	"log out": {
		[]string{"--sub=ID"},
		[]string{"--sub=ID"},
		[][]string{{"revoke", "--token=DENIED", "--reason=logout"}},
	},
	"session": {
		[]string{"--sub=ID", "--sid=ID"},
		[]string{"--sub=ID", "--sid=ID-2"},
		[][]string{{"revoke", "--token=DENIED", "--scope=session"}},
	},
	"everywhere": {
		[]string{"--sub=ID"},
		[]string{"--sub=ID-2"},
		[][]string{{"revoke", "--issuer=" + harness.Issuer, "--user=ID"}},
	},
	"all other devices": {
		[]string{"--sub=ID", "--sid=ID"},
		[]string{"--sub=ID", "--sid=ID-2"},
		[][]string{{"revoke", "--issuer=" + harness.Issuer, "--user=ID", "--keep-token=SPARED"}},
	},
	"token version": {
		[]string{"--sub=ID", "--claim=token_version:=6"},
		[]string{"--sub=ID", "--claim=token_version:=7"},
		[][]string{{"revoke", "--issuer=" + harness.Issuer, "--user=ID", "--below=token_version=7"}},
	},
	"client": {
		[]string{"--claim=client_id=ID"},
		[]string{"--claim=client_id=ID-2"},
		[][]string{{"revoke", "--issuer=" + harness.Issuer, "--client=ID"}},
	},
	"some claims": {
		[]string{"--claim=tenant_id=ID", "--claim=admin:=true"},
		[]string{"--claim=tenant_id=ID"},
		[][]string{{"revoke", "--match=tenant_id=ID,admin:=true"}},
	},
	"block": {
		[]string{"--sub=ID"},
		[]string{"--sub=ID-2"},
		[][]string{{"block", "--issuer=" + harness.Issuer, "--user=ID"}},
	},
	"unblock": {
		[]string{"--sub=ID"},
		[]string{"--sub=ID-2"},
		[][]string{
			{"block", "--issuer=" + harness.Issuer, "--user=ID"},
			{"block", "--issuer=" + harness.Issuer, "--user=ID-2"},
			{"unblock", "--issuer=" + harness.Issuer, "--user=ID-2"},
		},
	},
}

// partEvents come out right only on a replica that has their parts and reads them.
var partEvents = map[string]event{
	"withdrawn threshold": {
		[]string{"--sub=ID", "--claim=ver:=6"},
		[]string{"--sub=ID", "--claim=ver:=7"},
		[][]string{{"revoke", "--user=ID", "--below=ver=7000"}, {"withdraw", "--user=ID", "--below=ver=7"}},
	},
	"logouts with different keeps": {
		[]string{"--sub=ID", "--sid=ID"},
		[]string{"--sub=ID-2", "--sid=ID-2"},
		[][]string{{"revoke", "--user=ID", "--keep-session=other"}, {"revoke", "--user=ID", "--keep-session=ID"}},
	},
}

// allEvents returns the events that the last release and today's program support.
func allEvents() map[string]event {
	all := maps.Clone(events)
	maps.Copy(all, partEvents)
	return all
}

// eventsOf returns the events that a release supports, with the flags of that release.
func eventsOf(version string) map[string]event {
	if hasParts(version) {
		return allEvents()
	}

	all := maps.Clone(events)
	if version == "0.1" { // it has no --user
		for name, e := range events {
			var does [][]string
			for _, args := range e.does {
				line := strings.ReplaceAll(strings.Join(args, "\n"), "--user=", "--subject=")
				does = append(does, strings.Split(line, "\n"))
			}
			all[name] = event{e.denied, e.spared, does}
		}
	}
	return all
}

var confirmation = regexp.MustCompile(`--confirm (\S+)`)

// outcome holds the two tokens of an event that has been applied.
type outcome struct{ name, denied, spared string }

// applyEvents runs the commands of each event with the program of n against the node at url, and checks both tokens.
func applyEvents(t *testing.T, events map[string]event, n *harness.Node, url, by string) (all []outcome) {
	t.Helper()
	for name, e := range events {
		o := outcome{name: name + " by " + by}
		id := strings.NewReplacer("ID", o.name)
		for token, claims := range map[*string][]string{&o.denied: e.denied, &o.spared: e.spared} {
			args := []string{"dev", "token", "--addr", url}
			for _, c := range claims {
				args = append(args, id.Replace(c))
			}
			*token = strings.TrimSpace(n.Must(t, args...))
			// The token is active so far. The check also shows its claims to the node, which would otherwise take a
			// threshold on one of them for a typing error.
			n.Must(t, "check", "--token", *token, "--addr", url)
		}

		for _, args := range e.does {
			line := id.Replace(strings.Join(args, "\n"))
			line = strings.NewReplacer("DENIED", o.denied, "SPARED", o.spared).Replace(line)
			args := append(strings.Split(line, "\n"), "--addr", url)
			if args[0] == "withdraw" { // takes two steps
				_, out := n.Try(t, args...)
				code := confirmation.FindStringSubmatch(out)
				if code == nil {
					t.Fatalf("%s: no confirmation code in: %s", o.name, out)
				}
				args = append(args, "--confirm", code[1])
			}
			n.Must(t, args...)
		}

		for token, want := range map[string]int{o.denied: harness.ExitRevoked, o.spared: harness.ExitActive} {
			if code, out := n.Try(t, "check", "--token", token, "--addr", url); code != want {
				t.Errorf("%s: exit code %d, want %d: %s", o.name, code, want, out)
			}
		}
		all = append(all, o)
	}
	return all
}

// awaitOutcomes waits until a node rejects the denied token of each outcome, and accepts the spared one.
func awaitOutcomes(t *testing.T, api revokdv1connect.RevocationServiceClient, all []outcome) {
	t.Helper()
	for _, o := range all {
		for token, want := range map[string]revokdv1.Verdict{
			o.denied: revokdv1.Verdict_VERDICT_REVOKED, o.spared: revokdv1.Verdict_VERDICT_ACTIVE,
		} {
			harness.WaitFor(t, o.name, func() error {
				res, err := api.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{
					Subject: &revokdv1.CheckRequest_Token{Token: token},
				}))
				if err == nil && res.Msg.GetVerdict() != want {
					err = fmt.Errorf("%s, want %s", res.Msg, want)
				}
				return err
			})
		}
	}
}

// TestPromisedCluster: nodes of the promised release and of today form one cluster, and the commands of both work with
// both.
func TestPromisedCluster(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	f := harness.NewFleetOf(t, []string{old, "", old, ""}, "--redis-addr", "127.0.0.1:0")
	commands := map[string]*harness.Node{
		"the promised command": harness.NewNode(t, ""), "today's command": harness.NewNode(t, ""),
	}
	commands["the promised command"].Program = old

	// Each command revokes at an old and a new node, and all nodes agree.
	var all []outcome
	for by, n := range commands {
		for _, m := range f.Nodes[:2] {
			all = append(all, applyEvents(t, allEvents(), n, m.Proc.URL, by+" on "+m.Name)...)
			n.Must(t, "status", "--addr", m.Proc.URL)
			n.Must(t, "health", "--addr", m.Proc.URL)
		}
	}
	for _, m := range f.Nodes {
		awaitOutcomes(t, m.API, all)
	}

	// Redis values replicate in both directions.
	for _, writer := range f.Nodes[:2] {
		key, value := "blacklist:by-"+writer.Name, "logged out on "+writer.Name
		if got, err := redisOf(t, writer.Proc).Do("SETEX", key, 3600, value); got != "OK" {
			t.Fatalf("SETEX %s = %v, %v, want OK", key, got, err)
		}
		for _, reader := range f.Nodes {
			conn := redisOf(t, reader.Proc)
			f.Until(reader.Name+" has the value of "+key, func() error {
				if got, err := redigo.String(conn.Do("GET", key)); got != value {
					return fmt.Errorf("%q, %v", got, err)
				}
				return nil
			})
		}
	}

	for _, m := range f.Nodes { // today's two nodes gossip records with each other
		if n := harness.MetricOf(t, m, `revokd_gossip_refused_total{reason="kind"}`); n != "0" {
			t.Errorf("%s has refused %s gossip messages, want 0", m.Name, n)
		}
	}
	// Both releases must compute the same digests of the same settings.
	if log := f.Nodes[1].Proc.Stderr(); strings.Contains(log, settingsDiffer) {
		t.Errorf("the node warns that settings differ, want no warning:\n%s", log)
	}
}

// TestPromisedData: today's program opens the data and the backup of each release, and nothing is missing.
func TestPromisedData(t *testing.T) {
	forEachRelease(t, opensDataOf, harness.ReleasesSince(t, "0.1")...)
}

func opensDataOf(t *testing.T, version string) {
	n := harness.NewNode(t, "")
	today, login := n.Program, time.Now().Unix()-60
	n.Program = harness.ReleaseProgram(t, version, "")
	p, h, kill := n.UnderLoad(t)
	// The load has thresholds on token_version, which a node refuses once it has seen only other version claims.
	versioned := n.Must(t, "dev", "token", "--addr", p.URL, "--sub=versioned", "--claim=token_version:=1")
	n.Must(t, "check", "--token", strings.TrimSpace(versioned), "--addr", p.URL)
	all := applyEvents(t, eventsOf(version), n, p.URL, "the old program")

	rotate := func(api revokdv1connect.RevocationServiceClient, sid string, gen int, want revokdv1.Rotation) {
		t.Helper()
		if !hasParts(version) {
			return
		}
		payload := fmt.Appendf(nil, `{"iss":%q,"sub":%q,"sid":%q,"gen":%d,"iat":%d,"exp":%d}`,
			harness.Issuer, sid, sid, gen, login, login+3600)
		res, err := api.Rotate(t.Context(), connect.NewRequest(&revokdv1.RotateRequest{
			Subject: &revokdv1.RotateRequest_Payload{Payload: payload},
		}))
		if err != nil || res.Msg.GetOutcome() != want {
			t.Errorf("rotation of %s at generation %d: %v, %v, want %s", sid, gen, res, err, want)
		}
	}
	for gen := range 2 {
		rotate(harness.Client(t, p.URL), "owner", gen, revokdv1.Rotation_ROTATION_ROTATED)
		rotate(harness.Client(t, p.URL), "thief", gen, revokdv1.Rotation_ROTATION_ROTATED)
	}

	before := h.Snapshot()
	n.Must(t, "backup", "b", "--addr", p.URL)
	kill()

	expectComplete := func(n *harness.Node, acked []harness.Entry) {
		t.Helper()
		n.Program = today
		n.Must(t, "journal", "verify")
		p, api := n.Start(t)
		if missing := harness.Lost(t, api, acked); len(missing) > 0 || len(acked) < 100 {
			t.Errorf("%d of %d revocations are missing, want 0 of at least 100", len(missing), len(acked))
		}
		harness.ExpectUnsentActive(t, api, 0)
		awaitOutcomes(t, api, all)
		rotate(api, "owner", 2, revokdv1.Rotation_ROTATION_ROTATED)
		rotate(api, "thief", 0, revokdv1.Rotation_ROTATION_REUSED) // without the session's mark it would rotate
		p.Kill()
	}
	restored, _ := n.Restore(t, "b")
	expectComplete(restored, before)
	expectComplete(n, h.Acked)
}

// TestPromisedFiles: today's program opens a single node's own key and its Redis values, in each release that has them.
// Without the key a revoked token is active, and without the values an application that compares them accepts it.
func TestPromisedFiles(t *testing.T) {
	forEachRelease(t, opensFilesOf, harness.ReleasesSince(t, "0.2")...)
}

func opensFilesOf(t *testing.T, version string) {
	n := harness.NewNode(t, "")
	today := n.Program
	n.Program = harness.ReleaseProgram(t, version, "")
	secret := []byte("a secret of an ordinary application")
	if err := os.WriteFile(filepath.Join(n.Home, "secret"), secret, 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(dataDir string) *agentproc.Process {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
		defer cancel()
		p, err := agentproc.Start(ctx, agentproc.Config{Env: n.Env, Dir: n.Home, Args: []string{
			n.Program, "agent", "--jwt-secret-file=secret", "--data-dir=" + dataDir, "--node-name=alone",
			"--api-addr=127.0.0.1:0", "--redis-addr=127.0.0.1:0",
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	token := func(subject string) string {
		return strings.TrimSpace(n.Must(t, "dev", "token", "--jwt-secret-file=secret", "--sub", subject))
	}
	denied, spared := token("alice"), token("bob")
	values := map[string]string{"blacklist:first": "true", "revoked:second": "logged-out"}

	// The old release writes the data and a backup.
	p := start("data")
	n.Must(t, "revoke", denied, "--addr", p.URL)
	for key, value := range values {
		if got, err := redisOf(t, p).Do("SETEX", key, 3600, value); got != "OK" {
			t.Fatalf("SETEX %s = %v, %v, want OK", key, got, err)
		}
	}
	n.Must(t, "backup", "b", "--addr", p.URL)
	p.Kill()
	dir := filepath.Join(n.Home, "data", "alone")
	valuesFile := filepath.Join(dir, "redis-values.json")
	if !hasParts(version) && strings.Contains(harness.ReadFile(t, valuesFile), values["revoked:second"]) {
		t.Fatal("redis-values.json is not encrypted, so this shows nothing about its key")
	}
	key := harness.ReadFile(t, filepath.Join(dir, "fingerprint.key"))

	n.Program = today
	verdicts := func(p *agentproc.Process) {
		t.Helper()
		for token, want := range map[string]int{denied: harness.ExitRevoked, spared: harness.ExitActive} {
			if code, out := n.Try(t, "check", "--token", token, "--addr", p.URL); code != want {
				t.Errorf("check: exit code %d, want %d: %s", code, want, out)
			}
		}
	}
	hasValues := func(p *agentproc.Process) {
		t.Helper()
		for key, want := range values {
			if got, err := redigo.String(redisOf(t, p).Do("GET", key)); got != want {
				t.Errorf("GET %s: %q, %v, want %q", key, got, err, want)
			}
		}
	}

	// Today's program migrates the directory, and has everything after another restart.
	p = start("data")
	harness.WaitFor(t, "redis-values.json has moved into the records", func() error {
		if _, err := os.Stat(valuesFile); err == nil {
			return errors.New("it is still there")
		}
		return nil
	})
	p.Kill()
	p = start("data")
	verdicts(p)
	hasValues(p)
	if harness.ReadFile(t, filepath.Join(dir, "fingerprint.key")) != key {
		t.Error("the key of the node has changed")
	}

	// It also restores the backup, given the node's key.
	other := filepath.Join(n.Home, "restored", "alone")
	if err := errors.Join(os.MkdirAll(other, 0o700),
		os.WriteFile(filepath.Join(other, "fingerprint.key"), []byte(key), 0o600)); err != nil {
		t.Fatal(err)
	}
	n.Must(t, "restore", "b", "--data-dir=restored", "--node-name=alone")
	p = start("restored")
	verdicts(p)
	if hasParts(version) { // earlier backups do not include redis-values.json
		hasValues(p)
	}
}

// settingsDiffer is in the log of a node whose settings differ from those of another.
const settingsDiffer = "condition=settings_differ"

var redisListens = regexp.MustCompile(`redis: listening: address=(\S+)`)

// redisOf connects to a node as a client of Redis.
func redisOf(t *testing.T, p *agentproc.Process) redigo.Conn {
	t.Helper()
	var addr []string
	harness.WaitFor(t, "the node says where it answers clients of Redis", func() error {
		addr = redisListens.FindStringSubmatch(p.Stderr())
		if addr == nil {
			return errors.New(p.Stderr())
		}
		return nil
	})
	if addr == nil {
		t.FailNow()
	}
	conn, err := redigo.Dial("tcp", addr[1], redigo.DialReadTimeout(harness.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// TestPromisedUpgrade: a cluster of the promised program goes over to today's under load, node by
// node. Nothing that a majority has acknowledged is lost, and no token is called active that must
// not be.
func TestPromisedUpgrade(t *testing.T) {
	today := harness.Program(t, "faults")
	tr := faultlab.NewTrial(t, 3, harness.PromisedProgram(t, "faults"), 1, faultlab.LagAfterStart)
	rng := rand.New(rand.NewPCG(1, 0))
	tr.StartLoad(2000)
	defer tr.StopLoad()
	tr.RollOut("upgrade", today, nil)
	tr.Settle("upgraded", rng)
	tr.StopLoad()
	tr.Settle("end", rng)
	tr.CheckFinal(tr.Marks)
	tr.JudgeUpgrades(1)
}

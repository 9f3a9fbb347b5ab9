//go:build unix

package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/internal/harness"
)

// operator manages a cluster of real nodes through the command line only. The nodes run without --dev.
type operator struct {
	*testing.T
	program, dir string
	nodes        map[string]*agentproc.Process
	unready      bool // start does not wait until the node is ready
}

func newOperator(t *testing.T) *operator {
	t.Helper()
	o := &operator{T: t, program: harness.Program(t, ""), dir: t.TempDir(), nodes: map[string]*agentproc.Process{}}
	gossipKey, _, _ := o.run("", "", "keys", "generate")
	for name, text := range map[string]string{
		"key": "000102030405060708090a0b0c0d0e0f\n", "gossip.key": gossipKey,
		"issuers.json": `{"issuers":[{"issuer":"https://id.example","keys_file":"keys.json"}]}`,
		"keys.json":    `{"keys":[{"kty":"OKP","crv":"Ed25519","alg":"EdDSA","use":"sig","kid":"k1","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}`,
	} {
		if err := os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return o
}

func (o *operator) env() []string { return []string{"HOME=" + o.dir, "PATH=" + os.Getenv("PATH")} }

func (o *operator) start(name string, args ...string) {
	o.Helper()
	ctx, cancel := context.WithTimeout(o.Context(), harness.Patience)
	defer cancel()
	args = append([]string{
		o.program, "agent", "--node-name", name, "--data-dir", o.dir, "--api-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0",
		"--key-file", "key", "--issuers", "issuers.json", "--gossip-key-file", "gossip.key",
	}, args...)
	p, err := agentproc.Start(ctx, agentproc.Config{Args: args, Env: o.env(), Dir: o.dir, Unready: o.unready})
	if err != nil {
		o.Fatalf("starting %s: %v", name, err)
	}
	o.Cleanup(p.Kill)
	o.nodes[name] = p
}

// run runs a command against a node and returns what it wrote and its exit code.
func (o *operator) run(node, stdin string, args ...string) (stdout, stderr string, code int) {
	o.Helper()
	ctx, cancel := context.WithTimeout(o.Context(), harness.Patience)
	defer cancel()
	if node != "" {
		args = append(args, "--addr", o.nodes[node].URL)
	}
	cmd := exec.CommandContext(ctx, o.program, args...)
	var out, errs bytes.Buffer
	cmd.Env, cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = o.env(), o.dir, strings.NewReader(stdin), &out, &errs
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		o.Fatalf("revokd %v: %v", args, err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// says runs a command, checks its exit code and that its output matches pattern, and returns its stdout.
func (o *operator) says(node string, code int, pattern string, args ...string) string {
	o.Helper()
	stdout, stderr, got := o.run(node, "", args...)
	if got != code || !regexp.MustCompile("(?m)"+pattern).MatchString(stdout+stderr) {
		for name, p := range o.nodes {
			o.Logf("%s:\n%s", name, p.Stderr())
		}
		o.Fatalf("revokd %s on %s: exit code %d, want %d; it says:\n%s%s\nand not %s", strings.Join(args, " "), node, got, code, stdout, stderr, pattern)
	}
	return stdout
}

// until repeats a command until it ends with a code and its output matches.
func (o *operator) until(node string, code int, pattern string, args ...string) {
	o.Helper()
	const interval = 100 * time.Millisecond // starting a process is expensive
	err := wait.Poll(harness.Patience, interval, func() error {
		stdout, stderr, got := o.run(node, "", args...)
		if got != code || !regexp.MustCompile("(?m)"+pattern).MatchString(stdout+stderr) {
			return fmt.Errorf("exit code %d, want %d and a match of %s in:\n%s%s", got, code, pattern, stdout, stderr)
		}
		return nil
	})
	if err != nil {
		o.Fatalf("timed out repeating revokd %s on %s: %v", strings.Join(args, " "), node, err)
	}
}

func (o *operator) signal(s syscall.Signal, names ...string) {
	o.Helper()
	for _, name := range names {
		if err := o.nodes[name].Signal(s); err != nil {
			o.Fatal(err)
		}
	}
}

// formCluster starts n1, n2 and n3, makes them voters and returns the gossip address of n1.
func (o *operator) formCluster() (seed string) {
	o.Helper()
	o.start("n1", "--bootstrap-expect", "1")
	var members struct {
		Members []struct{ GossipAddr string }
	}
	if err := json.Unmarshal([]byte(o.says("n1", 0, "", "members", "-o", "json")), &members); err != nil || len(members.Members) != 1 {
		o.Fatalf("revokd members = %v, %v; want one member", members, err)
	}
	seed = members.Members[0].GossipAddr

	o.start("n2", "--join", seed)
	o.start("n3", "--join", seed)
	o.until("n1", 0, `^n2 +alive +ready +no +yes +\S+ +[0-9a-f]{16} +0 +\S+ +\S+ +0 +0 `, "members")

	o.says("n1", 0, `^voters, list \d+: n1, n2; 2 of them are a quorum$`, "voters", "add", "n2")
	o.says("n2", 0, `^voters, list \d+: n1, n2, n3; 2 of them are a quorum$`, "voters", "add", "n3")
	o.until("n1", 0, `^n3 +alive +ready +yes +yes `, "members")
	return seed
}

// An operator can form a cluster, inspect it and recover from the loss of nodes, with commands alone.
func TestClusterByCommand(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	o.formCluster()

	again := []string{
		"revoke", "--issuer", "https://id.example", "--jti", "b2", "--ack", "all", "--idempotency-key", "k1",
		"--expires-at", fmt.Sprint((time.Now().Unix() + 3600) * 1000),
	}

	// Each step starts from the cluster that the one before has left.
	o.revokeOnAll()
	o.checkOnAnotherNode()
	o.readClusterMetrics()
	o.rotateGossipKey()
	o.freezeOneVoter(again)
	o.revokeFileWithoutOneVoter()
	o.freezeMajority()
	o.resumeVoters(again)
	o.decommissionVoter()
	o.acceptLossOfVoter()
}

func revokeArgs(jti string, flags ...string) []string {
	return append([]string{"revoke", "--issuer", "https://id.example", "--jti", jti, "--ttl", "1h"}, flags...)
}

func checkArgs(jti string, flags ...string) []string {
	now := time.Now().Unix()
	claims := fmt.Sprintf(`{"iss":"https://id.example","jti":%q,"iat":%d,"exp":%d}`, jti, now, now+3600)
	return append([]string{"check", "--claims", claims}, flags...)
}

// revokeOnAll writes to all three nodes, and finds that in members and status.
func (o *operator) revokeOnAll() {
	o.until("n1", 0, ` ack all confirmed n1, n2, n3$`, revokeArgs("all", "--ack", "all")...)
	o.until("n1", 0, `^n2 .*( +[0-9.]+(ms|µs|s)){2}$`, "members")                     // its lag has been measured
	o.until("n1", 0, `^n2 +alive +ready +yes +yes +\S+ +[0-9a-f]{16} +1 `, "members") // its record has been counted
	o.says("n1", 0, `^voters +n1, n2, n3 \(list \d+, this node votes\)$`, "status")
	o.says("n1", 0, `^connected +2 nodes, 0 client replicas$`, "status")
}

// checkOnAnotherNode finds the revocation of revokeOnAll, and no other.
func (o *operator) checkOnAnotherNode() {
	o.until("n3", 0, `^active  synced [0-9.]+(ms|µs|s) ago$`, checkArgs("other", "--freshness", "all", "--max-staleness", "10s")...)
	o.says("n3", 3, `^revoked  rule deny \{iss, jti\}`, checkArgs("all")...)
}

// readClusterMetrics finds the members, the voters and the lag in the metrics.
func (o *operator) readClusterMetrics() {
	for _, want := range []string{
		`revokd_gossip_members{status="alive"} 3`, `revokd_replication_sessions{kind="node"} 2`, "revokd_voters 3", "revokd_votes 1",
		`revokd_peer_lag_seconds_bucket{peer="n2",le="30"} `, `revokd_peer_clock_offset_seconds{peer="n3"} `,
	} {
		if text := o.metrics("n1"); !strings.Contains(text, want) {
			o.Errorf("the metrics lack %s:\n%s", want, text)
		}
	}
}

// freezeOneVoter leaves a quorum. A write that asks for all nodes fails, and says who has confirmed.
func (o *operator) freezeOneVoter(again []string) {
	harness.Freeze(o.T, o.nodes["n3"])
	o.says("n1", 1, `^receipt: durability disk ack quorum confirmed n1, n2 unconfirmed n3$`, revokeArgs("b", "--ack", "all", "--ack-timeout", "2s")...)
	o.says("n1", 1, `^{"error":{"code":"deadline_exceeded",.*"receipt":{"durability":"DURABILITY_DISK","ack":"ACK_LEVEL_QUORUM","confirmed":\["n1","n2"\],"unconfirmed":\["n3"\]`,
		revokeArgs("c", "--ack", "all", "--ack-timeout", "2s", "-o", "json")...)
	o.says("n1", 1, `^To wait for the others again, repeat the command with --idempotency-key k1\.$`, append(again, "--ack-timeout", "300ms")...)
	o.says("n1", 0, ` ack quorum confirmed n1, n2 unconfirmed n3$`, revokeArgs("d")...)
}

// revokeFileWithoutOneVoter expects the same receipts for a file as for a single write.
func (o *operator) revokeFileWithoutOneVoter() {
	if err := os.WriteFile(filepath.Join(o.dir, "ids"), []byte(`{"iss":"https://id.example","jti":"e","exp":`+fmt.Sprint(time.Now().Unix()+3600)+"}\n"), 0o600); err != nil {
		o.Fatal(err)
	}
	stdout, stderr, code := o.run("n1", "", "revoke", "--from-file", "ids", "--ack", "all", "--ack-timeout", "2s")
	if code != 1 || stdout != "1 line: 1 revoked, 0 covered, 0 already expired, 0 refused\n" || !strings.Contains(stderr, "receipt: durability disk ack quorum confirmed n1, n2 unconfirmed n3\n") {
		o.Errorf("got exit code %d, stdout %q, stderr %q; want 1, the summary and a receipt without n3",
			code, stdout, stderr)
	}
	o.says("n1", 0, "^durability disk ack quorum confirmed n1, n2 unconfirmed n3$", "revoke", "--from-file", "ids", "--ack", "quorum")
}

// freezeMajority leaves no quorum: writes are not acknowledged, and checks turn unknown.
func (o *operator) freezeMajority() {
	harness.Freeze(o.T, o.nodes["n2"])
	o.says("n1", 1, `^receipt: durability disk ack local confirmed n1 unconfirmed n2, n3$`, revokeArgs("f", "--ack-timeout", "300ms")...)
	o.until("n1", 4, `^unknown  cause stale  synced [0-9.]+(ms|s) ago$`, checkArgs("other", "--max-staleness", "300ms")...)
	o.says("n1", 0, `^active  synced `, checkArgs("other", "--freshness", "any")...)
}

// resumeVoters ends the outage. The write that failed in freezeOneVoter can now be repeated.
func (o *operator) resumeVoters(again []string) {
	o.signal(syscall.SIGCONT, "n2", "n3")
	o.until("n1", 0, ` ack all confirmed n1, n2, n3$`, revokeArgs("g", "--ack", "all")...)
	o.says("n1", 0, `^revoked .* ack all confirmed n1, n2, n3$`, again...) // as the first call: not covered
}

// decommissionVoter lets n3 leave for good.
func (o *operator) decommissionVoter() {
	o.says("n3", 0, `^it is still a voter. If it does not come back, add a voter first, `+
		`then ask another node to remove it: revokd voters remove n3$`, "leave")
	ctx, cancel := context.WithTimeout(o.Context(), harness.Patience)
	defer cancel()
	if code, err := o.nodes["n3"].Wait(ctx); err != nil || code != 0 {
		o.Errorf("n3: Wait = %d, %v; want exit code 0; log:\n%s", code, err, o.nodes["n3"].Stderr())
	}
	o.until("n1", 0, `^n3 +left +`, "members")
	o.says("n1", 0, `: n1, n2; 2 of them are a quorum\nwarning: two voters lose the quorum`, "voters", "remove", "n3")
	o.says("n1", 0, `^ready\nwarning: two voters lose the quorum`, "health")
}

// acceptLossOfVoter kills n2. No quorum is left to remove it, so the operator must accept the loss.
func (o *operator) acceptLossOfVoter() {
	o.nodes["n2"].Kill()
	o.says("n1", 1, `^revokd: the voters were not changed in time; .*: it waits for `, "voters", "remove", "n2", "--timeout", "2s")
	stdout, stderr, code := o.run("n1", "n2\n", "voters", "accept-loss", "n2")
	if code != 0 || !strings.Contains(stdout, ": n1; 1 of them are a quorum") || !strings.Contains(stderr, "What is lost: revocations that only n2 has stored") {
		o.Errorf("got exit code %d, stdout %q, stderr %q; want 0, n1 as the only voter and what is lost",
			code, stdout, stderr)
	}
	o.expectAudit("n1", `"method":"ChangeVoters",.*"change":"accept_loss","name":"n2","outcome":"done"`)
	o.says("n1", 0, "^revoked ", revokeArgs("h", "--ack", "quorum")...)
}

// Voters that gossip but advertise wrong API addresses have no quorum. The commands say why, and do not advise
// accept-loss.
func TestOnlyGossipGetsThrough(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	gossipAddr := func() string {
		members := o.says("n1", 0, "", "members", "-o", "json")
		return regexp.MustCompile(`"gossipAddr":"([^"]+)"`).FindStringSubmatch(members)[1]
	}
	wrong := []string{"--api-advertise", "127.0.0.1:1", "--ack-timeout", "100ms", "--max-staleness", "1s"}
	o.start("n1", append(wrong, "--bootstrap-expect", "1")...)
	o.start("n2", "--join", gossipAddr())
	o.says("n1", 0, "", "voters", "add", "n2")
	o.says("n2", 0, "", "leave")
	if _, err := o.nodes["n2"].Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	o.unready = true
	o.start("n2", append(wrong, "--join", gossipAddr())...)

	o.until("n1", 1, `^warning: .*there is no quorum: .*no stream to n2 at 127.0.0.1:1: `, "health")
	o.says("n1", 0, `^unreachable +n2 \(alive, but no stream to 127.0.0.1:1\): no quorum$`, "status")
	for _, command := range []string{"health", "status", "members"} {
		if stdout, stderr, _ := o.run("n1", "", command); strings.Contains(stdout+stderr, "accept-loss") {
			t.Errorf("revokd %s advises accept-loss for a node that runs:\n%s%s", command, stdout, stderr)
		}
	}
}

// A destroyed machine blocks key rotation until the operator runs members forget. Then the rotation succeeds, and the
// remaining nodes stay connected.
func TestLostMember(t *testing.T) {
	t.Parallel()
	o := newOperator(t)
	seed := o.formCluster()
	o.nodes["n3"].Kill()
	if err := os.RemoveAll(filepath.Join(o.dir, "n3")); err != nil {
		t.Fatal(err)
	}
	for _, n := range []string{"n1", "n2"} {
		o.until(n, 0, `^n3 +dead +down `, "members")
		o.says(n, 0, `^unreachable +n3 \(dead\)$`, "status")
		o.says(n, 0, `^ready\nwarning: one more failure loses the quorum: only 2 of 3 voters`, "health")
	}

	const key, fresh = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", "cd083b36b5f7db79"
	old := regexp.MustCompile(`(?m)^n1 +([0-9a-f]{16}) `).FindStringSubmatch(o.says("n1", 1, `^n3 +- +- +\S.*revokd members forget n3`, "keys", "list"))[1]
	ring := func(inUse string, others string) {
		t.Helper()
		for _, n := range []string{"n1", "n2"} {
			o.says(n, 0, `^`+n+` +`+inUse+` +`+others+` +-$`, "keys", "list", "--local")
		}
	}

	// A gossip key can be installed without n3, but not used or removed. No fingerprint key can be added.
	o.says("n1", 1, `^n2 +`+old+` +`+fresh+` +-$`, "keys", "install", "--key", key)
	o.says("n1", 1, `^revokd: the gossip keys were not changed on any node: .*n3 does not answer: .*revokd members forget n3`, "keys", "use", fresh)
	ring(old, fresh)
	o.says("n2", 1, `^revokd: the gossip key in use cannot be removed.*: n1 encrypts with it`, "keys", "remove", old)
	o.says("n2", 1, `^revokd: the gossip keys were not changed on any node: .*n3 does not answer: `, "keys", "remove", fresh)
	ring(old, fresh)
	added := regexp.MustCompile(`(?m)^([0-9a-f]{16}) +(yes|-) `).FindAllStringSubmatch(o.says("n1", 1, `not connected to this node.*: n3`, "keys", "fingerprint", "add", "--wait", "1s"), -1)
	if added != nil {
		t.Errorf("keys fingerprint add listed %q, want no keys", added)
	}

	// Only a known member that is neither alive nor a voter can be forgotten.
	o.says("n1", 1, `^revokd: the member was not forgotten, or not everywhere yet: for n1 it is alive; for n2 it is alive$`, "members", "forget", "n2")
	o.says("n1", 1, `: no node lists it$`, "members", "forget", "n4")
	o.says("n1", 1, `: for n1 it is a voter \(add another first, then: revokd voters remove n3\); for n2 `,
		"members", "forget", "n3")
	o.says("n1", 1, `^revokd: the voter was not removed, .*: these voters are down: n3; `, "voters", "remove", "n2")
	o.says("n1", 0, `: n1, n2; 2 of them are a quorum$`, "voters", "remove", "n3")
	o.until("n2", 0, `^voters, list \d+: n1, n2; `, "voters")

	// Now that n3 is no voter, a new fingerprint key can be used. The old one stays until n3 is forgotten.
	fingerprints := func(change ...string) [][]string {
		t.Helper()
		return regexp.MustCompile(`(?m)^([0-9a-f]{16}) +(yes|-) `).FindAllStringSubmatch(o.says("n1", 0, "", append([]string{"keys", "fingerprint"}, change...)...), -1)
	}
	two := fingerprints("add")
	fingerprints("use", two[1][1])
	o.says("n1", 1, `: n3$`, "keys", "fingerprint", "drop", two[0][1], "--wait", "1s") // it may have revocations under it

	o.says("n1", 0, `^n3 counts as left on n1, n2$`, "members", "forget", "n3")
	o.says("n1", 0, `^n3 counts as left on n1, n2$`, "members", "forget", "n3")
	o.expectAudit("n1", `"method":"Forget",.*"change":"forget","name":"n3","outcome":"done"`)
	for _, n := range []string{"n1", "n2"} {
		o.says(n, 0, `^n3 +left `, "members")
	}
	if one := fingerprints("drop", two[0][1]); len(one) != 1 || one[0][1] != two[1][1] {
		t.Errorf("keys fingerprint drop left %q, want only the second of %q", one, two)
	}

	// After a change with --local, a change for all nodes is refused if it would cut one of them off.
	o.says("n2", 0, `^n2 +`+fresh+` +`+old+` +-$`, "keys", "use", fresh, "--local")
	o.says("n2", 1, `^revokd: the gossip key in use cannot be removed.*: n1 encrypts with it$`, "keys", "remove", old)
	o.says("n2", 0, `^n2 +`+fresh+` +`+old+` +-$`, "keys", "list", "--local")
	o.says("n1", 0, `^n2 +`+fresh+` +`+old+` +-$`, "keys", "use", fresh)
	ring(fresh, old)
	o.says("n1", 0, `^n1 +`+fresh+` +- +-$`, "keys", "remove", old, "--local")
	o.says("n1", 1, `^revokd: the gossip keys were not changed on any node: n1 lacks it$`, "keys", "use", old)
	o.says("n1", 0, `^n2 +`+fresh+` +- +-$`, "keys", "remove", old) // what is gone from one goes from the others
	ring(fresh, "-")
	o.says("n2", 1, `no such gossip key`, "keys", "remove", old)

	// A new machine can join under the forgotten name, through a single seed.
	if err := os.WriteFile(filepath.Join(o.dir, "gossip.key"), []byte(key+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	o.start("n3", "--join", seed)
	for _, n := range []string{"n1", "n2"} {
		o.until(n, 0, `^n3 +alive +ready +no +yes `, "members")
		o.says(n, 0, `^n1 +alive `, "members")
		o.says(n, 0, `^n2 +alive `, "members")
		if text := o.metrics(n); !strings.Contains(text, `revokd_gossip_refused_total{reason="key"} 0`) {
			t.Errorf("%s has refused gossip:\n%s", n, text)
		}
	}
	o.says("n1", 0, ` ack all confirmed n1, n2$`, "revoke", "--issuer", "https://id.example", "--jti", "a", "--ttl", "1h", "--ack", "all")
}

// expectAudit checks that the newest audit file of a node matches pattern.
func (o *operator) expectAudit(node, pattern string) {
	o.Helper()
	files, err := filepath.Glob(filepath.Join(o.dir, node, "audit", "*.jsonl"))
	if err != nil || len(files) == 0 {
		o.Fatalf("found no audit file of %s: %v", node, err)
	}
	text, err := os.ReadFile(files[len(files)-1])
	if err != nil {
		o.Fatal(err)
	}
	if !regexp.MustCompile(pattern).Match(text) {
		o.Errorf("no %s in the audit:\n%s", pattern, text)
	}
}

// rotateGossipKey replaces the gossip key on all nodes.
func (o *operator) rotateGossipKey() {
	o.Helper()
	id := regexp.MustCompile(`(?m)^n1 +([0-9a-f]{16}) +- +-$`).FindStringSubmatch(o.says("n2", 0, `^n3 +[0-9a-f]{16} +- +-$`, "keys", "list"))
	if id == nil {
		o.Fatal("n1 is not in the list of keys")
	}
	fresh := regexp.MustCompile(`key id ([0-9a-f]{16})\n`).FindStringSubmatch(o.says("n1", 0, `^n3 +`+id[1]+` +[0-9a-f]{16} +-$`, "keys", "install"))
	o.says("n2", 0, `^n3 +`+fresh[1]+` +`+id[1]+` +-$`, "keys", "use", fresh[1])
	o.says("n3", 0, `^n1 +`+fresh[1]+` +- +-$`, "keys", "remove", id[1])
	o.says("n1", 1, `no such gossip key`, "keys", "use", id[1])
	o.says("n1", 0, `^n3 +alive `, "members")
}

func (o *operator) metrics(node string) string {
	o.Helper()
	res, err := http.Get(o.nodes[node].URL + "/metrics")
	if err != nil {
		o.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		o.Fatal(err)
	}
	return string(b)
}

//go:build long

package e2e_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"connectrpc.com/connect"
	redigo "github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/testkit/e2e"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// earlierReleases are the commits before that of .ci/promised whose data and backups still open.
var earlierReleases = []string{"06a678b439ba0fd04333d1ef9cc12eab89149efe"}

func promisedCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(read(t, filepath.Join("..", "..", "..", ".ci", "promised")))
}

// promised builds the program of the commit that .ci/promised names: it and those after it work in
// one cluster, and its data is opened whole.
func promised(t *testing.T, tags string) string {
	t.Helper()
	return programOf(t, promisedCommit(t), tags)
}

// programOf builds the program of a commit. With -trimpath the build cache serves a tree wherever the tree is.
func programOf(t *testing.T, commit, tags string) string {
	t.Helper()
	return build(t, treeOf(t, commit), "-trimpath", "-tags", tags, "./cmd/revokd")
}

// treeOf returns a copy of the tree of a commit.
func treeOf(t *testing.T, commit string) string {
	t.Helper()
	today := program(t, "") // makes the directory
	tree := filepath.Join(filepath.Dir(today), commit)
	if err := os.Mkdir(tree, 0o700); err == nil {
		unpack := exec.Command("bash", "-o", "pipefail", "-c", `git -C ../../.. archive "$0" | tar -x -C "$1"`, commit, tree)
		if out, err := unpack.CombinedOutput(); err != nil {
			t.Fatalf("the tree of %s (git fetch --unshallow, if this clone lacks its history): %v\n%s", commit, err, out)
		}
	} else if !errors.Is(err, os.ErrExist) {
		t.Fatal(err)
	}
	return tree
}

// event is what people do to tokens, by commands.
type event struct {
	denied, spared []string   // what tokens that it is about and others have; ID stands for a name that is its own
	does           [][]string // commands; DENIED and SPARED stand for the tokens
}

var events = map[string]event{
	"log out":           {[]string{"--sub=ID"}, []string{"--sub=ID"}, [][]string{{"revoke", "--token=DENIED", "--reason=logout"}}},
	"session":           {[]string{"--sub=ID", "--sid=ID"}, []string{"--sub=ID", "--sid=ID-2"}, [][]string{{"revoke", "--token=DENIED", "--scope=session"}}},
	"everywhere":        {[]string{"--sub=ID"}, []string{"--sub=ID-2"}, [][]string{{"revoke", "--issuer=" + issuer, "--subject=ID"}}},
	"all other devices": {[]string{"--sub=ID", "--sid=ID"}, []string{"--sub=ID", "--sid=ID-2"}, [][]string{{"revoke", "--issuer=" + issuer, "--subject=ID", "--keep-token=SPARED"}}},
	"token version":     {[]string{"--sub=ID", "--claim=token_version:=6"}, []string{"--sub=ID", "--claim=token_version:=7"}, [][]string{{"revoke", "--issuer=" + issuer, "--subject=ID", "--below=token_version=7"}}},
	"client":            {[]string{"--claim=client_id=ID"}, []string{"--claim=client_id=ID-2"}, [][]string{{"revoke", "--issuer=" + issuer, "--client=ID"}}},
	"some claims":       {[]string{"--claim=tenant_id=ID", "--claim=admin:=true"}, []string{"--claim=tenant_id=ID"}, [][]string{{"revoke", "--match=tenant_id=ID,admin:=true"}}},
	"block":             {[]string{"--sub=ID"}, []string{"--sub=ID-2"}, [][]string{{"block", "--issuer=" + issuer, "--subject=ID"}}},
	"unblock":           {[]string{"--sub=ID"}, []string{"--sub=ID-2"}, [][]string{{"block", "--issuer=" + issuer, "--subject=ID"}, {"block", "--issuer=" + issuer, "--subject=ID-2"}, {"unblock", "--issuer=" + issuer, "--subject=ID-2"}}},
}

// outcome is an event that has happened: its tokens.
type outcome struct{ name, denied, spared string }

// happen has every event happen by commands of n to the node at url, which then denies what it must and nothing else.
func (n *node) happen(t *testing.T, url, by string) (all []outcome) {
	t.Helper()
	for name, e := range events {
		o := outcome{name: name + " by " + by}
		id := strings.NewReplacer("ID", o.name)
		for token, claims := range map[*string][]string{&o.denied: e.denied, &o.spared: e.spared} {
			args := []string{"dev", "token", "--addr", url}
			for _, c := range claims {
				args = append(args, id.Replace(c))
			}
			*token = strings.TrimSpace(n.must(t, args...))
		}
		for _, args := range e.does {
			line := id.Replace(strings.Join(args, "\n"))
			line = strings.NewReplacer("DENIED", o.denied, "SPARED", o.spared).Replace(line)
			n.must(t, append(strings.Split(line, "\n"), "--addr", url)...)
		}
		const active, revoked = 0, 3
		for token, want := range map[string]int{o.denied: revoked, o.spared: active} {
			if code, out := n.run(t, "check", "--token", token, "--addr", url); code != want {
				t.Errorf("%s: exit code %d, want %d: %s", o.name, code, want, out)
			}
		}
		all = append(all, o)
	}
	return all
}

// agrees waits until a node that others have told of the events denies the same.
func agrees(t *testing.T, api revokdv1connect.RevocationServiceClient, all []outcome) {
	t.Helper()
	for _, o := range all {
		for token, want := range map[string]revokdv1.Verdict{o.denied: revokdv1.Verdict_VERDICT_REVOKED, o.spared: revokdv1.Verdict_VERDICT_ACTIVE} {
			waitFor(t, o.name, func() error {
				res, err := api.Check(t.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}}))
				if err == nil && res.Msg.GetVerdict() != want {
					err = fmt.Errorf("%s, want %s", res.Msg, want)
				}
				return err
			})
		}
	}
}

// newMixedFleet starts a node of each program, and waits until all answer under the last list of voters. A node of
// 68432e6 answers Unknown for up to two seconds after each change of the voters.
func newMixedFleet(t *testing.T, programs ...string) *fleet {
	t.Helper()
	f := newFleetOf(t, programs)
	all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	for _, m := range f.nodes {
		f.until(m.name+" answers under the last list", func() error {
			receipt, err := f.revoke(t.Context(), m, "formed-"+m.name, all)
			if err == nil && (len(receipt.GetConfirmed()) != len(programs) || !m.proc.Ready(t.Context())) {
				err = fmt.Errorf("not ready, or too few have confirmed: %v", receipt)
			}
			return err
		})
	}
	return f
}

// TestPromisedCluster: nodes of the promised program and of today's are one cluster, and so are commands and nodes.
func TestPromisedCluster(t *testing.T) {
	old := promised(t, "")
	f := newMixedFleet(t, old, "", old)
	commands := map[string]*node{"the promised command": newNode(t, ""), "today's command": newNode(t, "")}
	commands["the promised command"].program = old
	var all []outcome
	for by, n := range commands {
		for _, m := range f.nodes[:2] {
			all = append(all, n.happen(t, m.proc.URL, by+" on "+m.name)...)
		}
	}
	for _, m := range f.nodes {
		agrees(t, m.api, all)
	}
}

// TestPromisedClient: a service that was built with the client of that commit follows a node of
// today, sees what is revoked, and revokes.
func TestPromisedClient(t *testing.T) {
	n := newNode(t, "")
	p, api := n.start(t)
	tree := treeOf(t, promisedCommit(t))
	main := filepath.Join(tree, "cmd", "service", "main.go")
	if err := errors.Join(os.MkdirAll(filepath.Dir(main), 0o700), os.WriteFile(main, []byte(read(t, "testdata/service/main.go")), 0o600)); err != nil {
		t.Fatal(err)
	}
	service := exec.CommandContext(t.Context(), build(t, tree, "-trimpath", "./cmd/service"), strings.TrimPrefix(p.URL, "http://"))
	var stderr bytes.Buffer
	service.Stderr = &stderr
	in, err := service.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := service.StdoutPipe()
	if err == nil {
		err = service.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	answers := bufio.NewScanner(out)
	answer := func() string {
		t.Helper()
		if !answers.Scan() {
			t.Fatalf("the service has ended: %v\n%s", service.Wait(), &stderr)
		}
		return answers.Text()
	}
	ask := func(what, token string) string {
		t.Helper()
		if _, err := fmt.Fprintln(in, what, token); err != nil {
			t.Fatal(err)
		}
		return answer()
	}
	if got := answer(); got != "ready" {
		t.Fatal(got)
	}
	for _, o := range n.happen(t, p.URL, "today's command") {
		for token, want := range map[string]string{o.denied: "revoked", o.spared: "active"} {
			waitFor(t, o.name, func() error {
				if got := ask("check", token); got != want {
					return fmt.Errorf("%s, want %s", got, want)
				}
				return nil
			})
		}
		if o.name != "log out by today's command" {
			continue
		}
		if got := ask("revoke", o.spared); got != "revoked <nil>" {
			t.Errorf("the service revokes: %s", got)
		}
		agrees(t, api, []outcome{{o.name + " and by the service", o.spared, strings.TrimSpace(n.must(t, "dev", "token", "--addr", p.URL))}})
	}
	if err := errors.Join(in.Close(), service.Wait()); err != nil {
		t.Errorf("%v\n%s", err, &stderr)
	}
}

// TestPromisedData: today's program opens the data and the backup of each release, and nothing is missing.
func TestPromisedData(t *testing.T) {
	for _, commit := range append([]string{promisedCommit(t)}, earlierReleases...) {
		t.Run(commit[:7], func(t *testing.T) { opensDataOf(t, programOf(t, commit, "")) })
	}
}

func opensDataOf(t *testing.T, old string) {
	n := newNode(t, "")
	today := n.program
	n.program = old
	p, h, kill := n.underLoad(t)
	all := n.happen(t, p.URL, "the promised program")
	h.mu.Lock()
	before := append([]crashWrite{}, h.acked...)
	h.mu.Unlock()
	n.must(t, "backup", "b", "--addr", p.URL)
	kill()

	whole := func(n *node, acked []crashWrite) {
		t.Helper()
		n.program = today
		n.must(t, "journal", "verify")
		p, api := n.start(t)
		if missing := lost(t, api, acked); len(missing) > 0 || len(acked) < 100 {
			t.Errorf("%d of %d revocations are not there", len(missing), len(acked))
		}
		neverSent(t, api, 0)
		agrees(t, api, all)
		p.Kill()
	}
	restored, _ := n.restored(t, "b")
	whole(restored, before)
	whole(n, h.acked)
}

// TestPromisedFiles: today's program opens the files that a node of the promised one keeps beside its journal. Without
// the node's own key a revoked token is active, and without the values an application that compares them accepts it.
func TestPromisedFiles(t *testing.T) {
	n := newNode(t, "")
	today := n.program
	n.program = promised(t, "")
	if err := os.WriteFile(filepath.Join(n.home, "secret"), []byte("a secret of an ordinary application"), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(dataDir string) *e2e.Process {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		p, err := e2e.Start(ctx, e2e.Config{Env: n.env, Dir: n.home, Args: []string{
			n.program, "agent", "--jwt-secret-file=secret", "--data-dir=" + dataDir, "--node-name=alone",
			"--api-addr=127.0.0.1:0", "--redis-addr=127.0.0.1:0",
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}
	token := func(subject string) string {
		return strings.TrimSpace(n.must(t, "dev", "token", "--jwt-secret-file=secret", "--sub", subject))
	}
	denied, spared := token("alice"), token("bob")
	values := map[string]string{"blacklist:first": "true", "revoked:second": "logged-out"}

	p := start("data")
	n.must(t, "revoke", denied, "--addr", p.URL)
	for key, value := range values {
		if got, err := redisOf(t, p).Do("SETEX", key, 3600, value); got != "OK" {
			t.Fatalf("SETEX %s: %v, %v", key, got, err)
		}
	}
	n.must(t, "backup", "b", "--addr", p.URL)
	p.Kill()
	dir := filepath.Join(n.home, "data", "alone")
	if strings.Contains(read(t, filepath.Join(dir, "redis-values.json")), values["revoked:second"]) {
		t.Fatal("redis-values.json is not encrypted, so this shows nothing about its key")
	}
	key := read(t, filepath.Join(dir, "fingerprint.key"))

	n.program = today
	verdicts := func(p *e2e.Process) {
		t.Helper()
		for token, want := range map[string]int{denied: exitRevoked, spared: exitActive} {
			if code, out := n.run(t, "check", "--token", token, "--addr", p.URL); code != want {
				t.Errorf("exit code %d, want %d: %s", code, want, out)
			}
		}
	}
	p = start("data")
	waitFor(t, "redis-values.json has moved into the records", func() error {
		if _, err := os.Stat(filepath.Join(dir, "redis-values.json")); err == nil {
			return errors.New("it is still there")
		}
		return nil
	})
	p.Kill()
	p = start("data")
	verdicts(p)
	for key, want := range values {
		if got, err := redigo.String(redisOf(t, p).Do("GET", key)); got != want {
			t.Errorf("GET %s: %q, %v, want %q", key, got, err, want)
		}
	}
	if read(t, filepath.Join(dir, "fingerprint.key")) != key {
		t.Error("the key of the node has changed")
	}

	other := filepath.Join(n.home, "restored", "alone")
	if err := errors.Join(os.MkdirAll(other, 0o700), os.WriteFile(filepath.Join(other, "fingerprint.key"), []byte(key), 0o600)); err != nil {
		t.Fatal(err)
	}
	n.must(t, "restore", "b", "--data-dir=restored", "--node-name=alone")
	verdicts(start("restored"))
}

var redisListens = regexp.MustCompile(`redis: listening: address=(\S+)`)

// redisOf connects to a node as a client of Redis.
func redisOf(t *testing.T, p *e2e.Process) redigo.Conn {
	t.Helper()
	var addr []string
	waitFor(t, "the node says where it answers clients of Redis", func() error {
		if addr = redisListens.FindStringSubmatch(p.Stderr()); addr == nil {
			return errors.New(p.Stderr())
		}
		return nil
	})
	if addr == nil {
		t.FailNow()
	}
	conn, err := redigo.Dial("tcp", addr[1], redigo.DialReadTimeout(patience))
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
	today := program(t, "faults")
	tr := newTrial(t, 3, promised(t, "faults"), 1, afterStart)
	rng := rand.New(rand.NewPCG(1, 0))
	tr.start(2000)
	defer tr.end()
	tr.roll("upgrade", today, nil)
	tr.settle("upgraded", rng)
	tr.end()
	tr.settle("end", rng)
	tr.final(tr.marks)
	tr.upgraded(1)
}

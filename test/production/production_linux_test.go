//go:build long

package production_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/test/internal/harness"
)

const productionPage = "production.md"

// productionAddrs are the machines of the page, and one for Caddy.
var productionAddrs = map[string]string{
	"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "n4": "10.0.0.4", "lb": "10.0.0.10", "caddy": "10.0.0.11",
}

// keyEdits has what the page tells a reader with a key to change, as pairs of old and new text.
var keyEdits = []string{"no-issuer: true", "jwt-secret-file: secret.txt"}

// The page has at most 35 commands. Those in its script count, and so does each call of the script.
func TestProductionIsShort(t *testing.T) {
	commands := 0
	for _, step := range stepsOf(t, productionPage) {
		commands += commandsIn(step.command)
		if strings.HasSuffix(step.file, ".sh") {
			commands += commandsIn(step.text)
		}
	}
	t.Logf("%d commands", commands)
	if commands == 0 || commands > 35 {
		t.Errorf("%s has %d commands, want 1 to 35", productionPage, commands)
	}
}

// TestProduction follows "Go to production" as it is written, and compares the output that it shows. No request of the
// application fails, and Prometheus loses no node. While the secret is rotated, a second application is behind Caddy.
//
// The two runs do not overlap, because a machine that stalls for 400 ms fails Caddy's health checks.
func TestProduction(t *testing.T) { harness.WithAndWithoutKey(t, goToProduction) }

func goToProduction(t *testing.T, keyless bool) {
	term := newProduction(t)
	app := &shop{t: t, host: term.Host, verified: keyless}

	var steps []pageStep
	if keyless {
		steps = stepsOf(t, productionPage)
	} else {
		steps = stepsOf(t, productionPage, keyEdits...)
		term.save("node/secret.txt", harness.ShopSecret+"\n")
	}

	var caddy *shop
	var rotated [2]time.Time
	for i, step := range steps {
		rotating := step.section == "Rotate the secret"
		if rotating && caddy == nil {
			awaitScrapes(term, "n1", "n2", "n4")
			caddy, rotated[0] = startBehindCaddy(term, keyless), time.Now()
		}

		follow(term, step)
		repeat(term, step.block)
		if keyless && strings.HasPrefix(step.command, "revokd check") {
			expectNoKey(term, "127.0.0.1") // the node of the drill
		}
		if step.restart {
			app.restart(term.must("cat revokd.url"))
		}
		if step.restart && rotating {
			renewCaddy(term, caddy)
		}

		if rotating && steps[i+1].section != step.section {
			awaitScrapes(term, "n1", "n2", "n4")
			caddy.stop()
			rotated[1] = time.Now()
		}
	}
	app.stop()
	if caddy == nil {
		t.Fatal("the page does not rotate the secret")
	}

	t.Logf("%d logouts behind HAProxy, %d behind Caddy", len(app.revoked), len(caddy.revoked))
	expectRevoked(term, append(app.revoked, caddy.revoked...), keyless)
	expectMonitored(term, rotated)
	expectFinalState(term, keyless)
	if keyless {
		expectNoKey(term, "n1", "n2", "n4")
	}
	expectBrokenFilesNotCopied(term)
}

// expectNoKey checks that the nodes cannot verify the test user's token.
func expectNoKey(term *terminal, nodes ...string) {
	term.T.Helper()
	for _, node := range nodes {
		out, code := term.run("revokd check $TOKEN --addr " + node)
		harness.ExpectNoKey(term.T, node, code, out)
	}
}

// repeat types a block of commands a second time. They must succeed again, and change none of the operator's files.
func repeat(term *terminal, block []pageStep) {
	term.T.Helper()
	if len(block) == 0 {
		return
	}
	const files = "find node lb -type f | sort | xargs sha256sum"
	before := term.must(files)

	time.Sleep(time.Second) // nobody types faster, and backups are named by the second
	if slices.ContainsFunc(block, func(s pageStep) bool { return strings.HasSuffix(s.command, "&") }) {
		term.run("kill $!; wait $!") // in place of the minute that the page lets pass
	}
	for _, step := range block {
		if !strings.HasPrefix(step.command, "revokd check") {
			step.text = "...\n" // commands say that they have nothing to do
		}
		follow(term, step)
	}

	if after := term.must(files); after != before {
		term.T.Errorf("after repeating %q the files are\n%s\nwant\n%s", block[0].command, after, before)
	}
}

// expectBrokenFilesNotCopied checks that apply.sh copies no broken file to a node.
func expectBrokenFilesNotCopied(term *terminal) {
	term.T.Helper()
	for _, file := range []string{"config.yaml", "cluster.secret"} {
		term.must("echo 'a slip:' >>node/" + file)
		_, code := term.run("sh -e apply.sh n1")
		if copied, _ := term.run("ssh n1 grep -rl slip: /etc/revokd"); code == 0 || copied != "" {
			term.T.Errorf("apply.sh with a broken %s: exit code %d, copied %q; want a failure, and no copy",
				file, code, copied)
		}
		term.must("sed -i '$d' node/" + file)
	}
}

// newProduction prepares what the page asks for before its first command, except for the signing key.
func newProduction(t *testing.T) *terminal {
	t.Helper()
	program, first := debianPackage(t, "0.11.0")
	_, second := debianPackage(t, "0.11.1")

	d := newDatacenter(t, productionAddrs)
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		d.boot(name, productionAddrs[name], nil, first, second)
	}
	d.boot("lb", productionAddrs["lb"], []string{"haproxy.service", "prometheus.service"})
	d.boot("caddy", productionAddrs["caddy"], nil)
	term := d.workstation("10.0.0.20", program)
	for name := range productionAddrs {
		harness.WaitFor(t, name+" has booted", func() error {
			_, err := term.try("ssh " + name + " systemctl start up.target")
			return err
		})
	}

	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for name := range productionAddrs {
			out, _ := term.run("ssh " + name + " journalctl -o short-precise -n 80")
			t.Logf("%s:\n%s", name, out)
		}
		// A test machine that stalls for seconds fails all health checks. These lines show whether that was the cause.
		out, _ := term.run("ssh lb journalctl -o short-precise -u haproxy | grep 'WARNING.* 0 active'")
		t.Logf("when HAProxy lost its last node, and why:\n%s", out)
	})

	term.must("mkdir -p lb/revokd; TOKEN=" + sessionToken())
	term.save("lb/haproxy/haproxy.cfg", harness.ReadFile(t, "../../deploy/haproxy/haproxy.cfg"))
	term.save("lb/prometheus/alerts.yml", harness.ReadFile(t, "../../deploy/prometheus/alerts.yml"))
	return term
}

// sessionToken returns the test user's token, with the claims that the guides ask for.
func sessionToken() string {
	now := time.Now().Unix()
	return harness.SignHS256(harness.ShopSecret,
		fmt.Sprintf(`{"sub":"ann","sid":%q,"iat":%d,"exp":%d}`, rand.Text(), now, now+3600))
}

// debianPackage builds today's program and its package as .ci/dist does, but with the given version.
func debianPackage(t *testing.T, version string) (program, deb string) {
	t.Helper()
	root := gobuild.Root(t)
	program = gobuild.Shared(t, root, "-ldflags", "-s -w -X main.version=v"+version, "./cmd/revokd")
	deb = filepath.Join(t.TempDir(), "revokd_"+version+"_amd64.deb") // the name on the page, on any architecture

	cmd := exec.Command("go", "tool", "-modfile=tools/deploy/go.mod", "nfpm", "package",
		"-f", "deploy/package/nfpm.yaml", "-t", deb)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "VERSION="+version, "ARCH="+runtime.GOARCH, "PROGRAM="+program)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("nfpm: %v: %s", err, out)
	}
	return program, deb
}

// follow saves the file of a step, or types its command and compares the output.
func follow(term *terminal, step pageStep) {
	t := term.T
	t.Helper()
	if step.file != "" {
		term.save(step.file, step.text)
	}
	if step.command == "" {
		return
	}

	began := time.Now().UTC()
	out, code := term.run(step.command)
	t.Logf("%s $ %s\n%s", began.Format(time.StampMilli), step.command, out)
	if !showsOutput(step.text, out) {
		t.Errorf("%s: the output is\n%s\nbut the page shows\n%s", step.command, out, step.text)
	}
	want := 0
	if strings.HasPrefix(step.command, "revokd check") && strings.HasPrefix(step.text, "revoked") {
		want = 3
	}
	if code != want {
		t.Fatalf("%s: exit code %d, want %d", step.command, code, want)
	}

	// By the time a person types the next command, a node that was started in the background is ready.
	if strings.HasSuffix(step.command, "&") {
		harness.WaitFor(t, "the node of the drill is ready", func() error {
			_, err := term.try("revokd health --addr 127.0.0.1")
			return err
		})
	}
}

// startBehindCaddy sets Caddy up as the page on load balancers says, and starts an application behind it.
func startBehindCaddy(term *terminal, keyless bool) *shop {
	term.T.Helper()
	term.save("caddy/caddy/Caddyfile", harness.ReadFile(term.T, "../../deploy/caddy/Caddyfile"))
	for _, step := range stepsOf(term.T, "load-balancer.md") {
		follow(term, step)
	}
	app := &shop{t: term.T, host: term.Host, verified: keyless}
	app.restart(term.must("cat caddy.url"))
	return app
}

// renewCaddy repeats the commands of load-balancer.md, beginning with the one that renews ca.crt.
func renewCaddy(term *terminal, app *shop) {
	term.T.Helper()
	// As the page says, a reload of Caddy can drop a connection that is just being opened. The Go client goes on.
	app.plainCalls.Lock()
	defer app.plainCalls.Unlock()

	repeat := false
	for _, step := range stepsOf(term.T, "load-balancer.md") {
		repeat = repeat || strings.HasPrefix(step.command, "revokd secret ca")
		if repeat {
			follow(term, step)
		}
	}
	app.restart(term.must("cat caddy.url"))
}

// query returns the lines with which Prometheus answers.
func query(term *terminal, expr string) string {
	term.T.Helper()
	return strings.TrimSpace(term.must("promtool query instant http://lb:9090 '" + expr + "'"))
}

// awaitScrapes waits until Prometheus has scraped each of the nodes once more, with success.
func awaitScrapes(term *terminal, nodes ...string) {
	term.T.Helper()
	since := time.Now().Unix()
	for _, node := range nodes {
		harness.WaitFor(term.T, "Prometheus scrapes "+node, func() error {
			if query(term, fmt.Sprintf(`timestamp(revokd_ready{instance="%s:7950"}) > %d`, node, since)) == "" {
				return fmt.Errorf("up is %s", query(term, "up"))
			}
			return nil
		})
	}
}

// expectRevoked asks each node about every token whose logout was acknowledged.
func expectRevoked(term *terminal, tokens []string, keyless bool) {
	t := term.T
	t.Helper()
	for _, node := range []string{"n1", "n2", "n4"} {
		caller := (&shop{t: t, host: term.Host, verified: keyless}).openHTTP(term.must("revokd url --nodes " + node))
		caller.client.Transport.(*http.Transport).DisableKeepAlives = false
		for _, jwt := range tokens {
			if revoked, err := caller.isRevoked(jwt); !revoked {
				t.Fatalf("%s: check of a revoked token = false, %v; want true", node, err)
			}
		}
	}
}

// expectMonitored fails the test if a scrape has failed during the rotation, or an alert has ever fired.
func expectMonitored(term *terminal, rotated [2]time.Time) {
	t := term.T
	t.Helper()
	awaitScrapes(term, "n1", "n2", "n4")
	during := fmt.Sprintf("[%dms] @ %d", rotated[1].Sub(rotated[0]).Milliseconds(), rotated[1].Unix())
	if failed := query(term, "min_over_time(up"+during+") == 0"); failed != "" {
		t.Errorf("scrapes have failed during the rotation: %s", failed)
	}
	if fired := query(term, `max_over_time(ALERTS{alertstate="firing"}[1h])`); fired != "" {
		t.Errorf("alerts have fired: %s", fired)
	}
	if query(term, "revokd_backup_last_success_timestamp_seconds > 0") == "" {
		t.Error("Prometheus knows of no backup")
	}
}

// expectFinalState checks what the page promises without showing it.
func expectFinalState(term *terminal, keyless bool) {
	term.T.Helper()
	check := "revokd check $TOKEN"
	if keyless {
		check += " --verified"
	}

	for _, c := range []struct{ command, want string }{
		{"revokd members | grep -c 'alive.*v0.10.1'", "3"},
		{"revokd members | grep -c drill", "0"},
		{check + " --addr 10.0.0.4 | cut -c 1-7", "revoked"}, // the certificate has the address
		{"ssh n4 ps -o user= -C revokd", "revokd"},
		{"ssh n4 systemctl is-active revokd-backup.timer", "active"},
		{"ssh n4 stat -c %U:%G:%a /etc/revokd/cluster.secret", "root:revokd:640"},
		{"stat -c %a node/cluster.secret revokd.url lb/prometheus/revokd.token", "600 600 600"},
		{"ssh n4 grep -c ^rvs /etc/revokd/cluster.secret", "1"},
		{"ssh lb grep -c BEGIN /etc/revokd/ca.crt", "1"},
	} {
		if out, _ := term.run(c.command); strings.Join(strings.Fields(out), " ") != c.want {
			term.T.Errorf("%s prints %q, want %q", c.command, out, c.want)
		}
	}
}

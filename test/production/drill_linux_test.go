//go:build long

package production_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// drillIssuer is an identity provider that the workstation cannot reach.
const drillIssuer = "https://127.0.0.1:1"

// The rehearsal of a restore works with each setting that the page recommends, and its node contacts no other.
func TestRestoreDrill(t *testing.T) {
	const keyless = "no-issuer: true"
	for name, settings := range map[string]string{
		"user claim":    keyless + "\nuser-claim: userId",
		"session claim": keyless + "\nsession-claim: login",
		"lifetime":      keyless + "\ntoken-lifetime: 1y",
		"audit log":     keyless + "\naudit-dir: /dev/null/audit", // a place that only the nodes have
		"key":           "jwt-secret-file: secret.txt\nuser-claim: userId",
		"provider":      "issuer: " + drillIssuer + "\nuser-claim: userId",
	} {
		t.Run(name, func(t *testing.T) {
			m := harness.NewMachines(t)
			seed, err := net.Listen("tcp", m.GossipAddr("n2"))
			if err != nil {
				t.Fatal(err)
			}
			defer seed.Close()

			steps := stepsOf(t, productionPage, keyless, settings, "[n1, n2, n3]", "["+m.GossipAddr("n2")+"]",
				"127.0.0.1:795", m.At("n1")+":795")
			first := slices.IndexFunc(steps, func(s pageStep) bool { return s.file == "node/config.yaml" })
			for _, dir := range []string{"node", "backups"} {
				if err := os.Mkdir(m.Path(dir), 0o700); err != nil {
					t.Fatal(err)
				}
			}
			harness.WritePublic(t, m.Path("node/config.yaml"), steps[first].text)
			harness.WritePublic(t, m.Path("node/secret.txt"), harness.ShopSecret)
			rehearse(m, steps)

			_ = seed.(*net.TCPListener).SetDeadline(time.Now().Add(time.Second)) // a join would be in the queue
			if _, err := seed.Accept(); err == nil {
				t.Error("the node of the drill has contacted a node of --join, want no contact")
			}
		})
	}
}

// rehearse backs up a logout from a node with node/config.yaml, and restores it with the commands of the page.
func rehearse(m *harness.Machines, steps []pageStep) {
	m.Helper()
	secret := []string{"--cluster-secret-file", "node/cluster.secret"}
	asAdmin := func(args ...string) []string { return slices.Concat(args, secret, []string{"--addr", m.APIAddr("n1")}) }
	argsOf := func(command string) []string {
		i := slices.IndexFunc(steps, func(s pageStep) bool { return strings.Contains(s.command, "revokd "+command) })
		line, _, _ := strings.Cut(strings.ReplaceAll(steps[i].command, "\\", ""), ">")
		_, line, _ = strings.Cut(line, "revokd ")
		return strings.Fields(line)
	}
	start := func(args ...string) *agentproc.Process {
		cfg := agentproc.Config{Args: append([]string{m.Program}, args...), Dir: m.Home, Unready: true}
		cfg.Env = m.Env("REVOKD_CLUSTER_SECRET_FILE=" + secret[1])
		p, err := agentproc.Start(m.Context(), cfg)
		if err != nil {
			m.Fatalf("revokd %s: %v", args, err)
		}
		m.Cleanup(p.Kill)
		return p
	}
	// A node without its provider's keys is never ready, but it answers about tokens that are marked as verified.
	awaitRevoked := func(command, token string) {
		m.Until(command+" says revoked", func() error {
			if out, _ := m.Try(asAdmin(command, token, "--verified")...); !strings.HasPrefix(out, "revoked") {
				return errors.New(out)
			}
			return nil
		})
	}

	m.Must(append([]string{"secret", "init"}, secret...)...)
	now := time.Now().Unix()
	token := harness.SignHS256(harness.ShopSecret, fmt.Sprintf(
		`{"iss":%q,"sub":"ann","userId":7,"login":"4c1d7b06e83a59f2","iat":%d,"exp":%d}`, drillIssuer, now, now+3600))
	node := start("agent", "--config", "node/config.yaml", "--bootstrap-expect", "1", "--node-name", "n1",
		"--data-dir", "data", "--api-addr", m.APIAddr("n1"), "--gossip-addr", m.GossipAddr("n1"),
		"--join", m.GossipAddr("n1"), "--audit-dir", "audit")
	awaitRevoked("logout", token)
	m.Must(asAdmin("backup", "backups")...)
	node.Kill()

	m.Must(append(argsOf("restore"), secret...)...)
	start(argsOf("agent")...)
	awaitRevoked("check", token)
}

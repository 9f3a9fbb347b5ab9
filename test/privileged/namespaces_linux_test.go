//go:build long

package privileged_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/internal/harness"
)

// With --insecure a node listens beyond loopback, and warns of it. It runs in a network of its own, which nobody
// reaches.
func TestInsecureListensBeyondLoopback(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	apart := &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if uid := os.Geteuid(); uid != 0 {
		apart.Cloneflags |= syscall.CLONE_NEWUSER
		apart.UidMappings = []syscall.SysProcIDMap{{ContainerID: uid, HostID: uid, Size: 1}}
	}
	p := harness.StartAgent(t, n, apart, append(harness.PlainArgs(n, t), "--insecure", "--api-addr", "0.0.0.0:0")...)

	found := harness.Sockets(t, p.Pid())
	if len(found) != 1 || !found[0].Addr().IsUnspecified() {
		t.Errorf("Sockets with --insecure = %v, want one on all interfaces", found)
	}
	harness.WaitFor(t, "the log has the warning", func() error {
		if log := p.Stderr(); !strings.Contains(log, "insecure: anybody who reaches the API") {
			return errors.New(log)
		}
		return nil
	})
}

// A node that gossips on all interfaces finds an address to advertise. If there is none, it names the flag to set.
func TestGossipOnAllAddresses(t *testing.T) {
	t.Parallel()
	if out, err := exec.Command("unshare", "-n", "true").CombinedOutput(); err != nil {
		t.Fatalf("unshare: %v: %s", err, out)
	}

	for _, c := range []struct{ of, network, gossip, want string }{
		{"IPv4 and IPv6", "ip addr add 10.9.8.7/24 dev net0; ip route add default dev net0", "[::]", "ready:"},
		{"IPv6 only", "ip addr add fd00::7/64 dev net0 nodad; ip -6 route add default dev net0", "[::]", "ready:"},
		{"a public address", "ip addr add 203.0.113.7/24 dev net0; ip route add default dev net0", "0.0.0.0", "ready:"},
		{"no address", "true", "[::]", "--gossip-advertise: missing"},
		{"no address, IPv4", "true", "0.0.0.0", "--gossip-advertise: missing"},
	} {
		t.Run(c.of, func(t *testing.T) {
			t.Parallel()
			n := harness.NewNode(t, "")
			for file, text := range map[string]string{"secret": "a secret of an application of 32 bytes", "fp": "000102030405060708090a0b0c0d0e0f", "gossip": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="} {
				if err := os.WriteFile(filepath.Join(n.Home, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			cmd := exec.Command("unshare", "-n", "sh", "-c", "ip link set lo up; ip link add name net0 type veth peer name net1 && ip link set net0 up && ip link set net1 up; "+c.network+`; exec "$@"`, "sh",
				n.Program, "agent", "--node-name", "n1", "--data-dir", "data", "--jwt-secret-file", "secret", "--key-file", "fp", "--gossip-key-file", "gossip", "--bootstrap-expect", "1",
				"--gossip-addr", c.gossip+":7956")
			log := new(logtest.Buffer)
			cmd.Env, cmd.Dir, cmd.Stderr = n.Env, n.Home, log
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() {
				_ = cmd.Process.Kill() // it may have ended
				_ = cmd.Wait()
				if strings.Contains(log.String(), "panic") || strings.Contains(log.String(), "cannot be reached") {
					t.Errorf("the log reports a panic or an unreachable address:\n%s", log)
				}
			}()
			defer func() {
				if t.Failed() {
					t.Log(log)
				}
			}()

			wait.For(t, harness.Patience, "the log has "+c.want, func() bool { return log.Count(c.want) > 0 })
			time.Sleep(200 * time.Millisecond) // the node announces itself next, and must not panic then
		})
	}
}

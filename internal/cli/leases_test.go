//go:build unix

package cli

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
)

const (
	siteSecret  = "a secret of an application, 32 bytes and more"
	siteLeaseID = "5ec2e75ec2e75ec2"
)

// site is a node with two sidecars, each a process.
type site struct {
	*testing.T
	node, first, second *agentproc.Process
	name                string // of the library that it acts as
}

func startSite(t *testing.T) *site {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "secret"), []byte(siteSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(command string) *agentproc.Process {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		p, err := agentproc.Start(ctx, agentproc.Config{
			Args: strings.Fields("revokd " + command + " --api-addr 127.0.0.1:0 --jwt-secret-file secret"), Dir: dir,
			Env: []string{"HOME=" + dir, noRaceExitSleep},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		return p
	}

	s := &site{T: t, node: start("agent --data-dir data")}
	sidecar := "sidecar --follow " + strings.TrimPrefix(s.node.URL, "http://")
	s.first, s.second = start(sidecar), start(sidecar)
	s.await(s.followers, `(?s) full\n.* full\n`)
	return s
}

// run runs a command against the node, which must succeed.
func (s *site) run(args ...string) string {
	s.Helper()
	code, out := runCombined([]string{"REVOKD_ADDR=" + s.node.URL}, args...)
	if code != cmdutil.ExitOK {
		s.Fatalf("revokd %s: exit code %d, want 0: %s", args[0], code, out)
	}
	return out
}

func (s *site) followers() string { return s.run("followers") + s.run("followers", "--output", "json") }

func (s *site) metrics(p *agentproc.Process) func() string {
	return func() string { return s.send(http.MethodGet, p.URL+"/metrics", "") }
}

// send makes a request with siteLeaseID, and returns the body of the response.
func (s *site) send(method, url, body string) string {
	req, err := http.NewRequestWithContext(s.Context(), method, url, strings.NewReader(body))
	if err != nil {
		s.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Revokd-Lease": {siteLeaseID}}
	if s.name != "" {
		req.Header.Set("Revokd-Name", s.name)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		s.Fatal(err)
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		s.Fatal(err)
	}
	return string(b)
}

// takeLease acts as a library that takes a lease of p, and never polls again.
func (s *site) takeLease(p *agentproc.Process) { s.pollUntil(p, 0, `"lease_ms":\d{4}`) }

// pollUntil acts as a library that pauses before each poll, until an answer matches pattern.
func (s *site) pollUntil(p *agentproc.Process, pause time.Duration, pattern string) {
	cursor := "{}"
	s.await(func() string {
		time.Sleep(pause)
		answer := s.send(http.MethodPost, p.URL+"/v1/sync", cursor)
		var at struct {
			Run      string
			Position json.RawMessage
		}
		if err := json.Unmarshal([]byte(answer), &at); err != nil {
			s.Fatalf("POST /v1/sync = %s, want JSON", answer)
		}
		cursor = fmt.Sprintf(`{"run":%q,"position":%s}`, at.Run, at.Position)
		return answer
	}, pattern)
}

// await waits until the result of get matches pattern. It must never have the id of the lease, in hex or in decimal.
func (s *site) await(get func() string, pattern string) {
	s.Helper()
	wait.ForSuccess(s.T, waitTimeout, pattern, func() error {
		text := get()
		if strings.Contains(text, siteLeaseID) || strings.Contains(text, fmt.Sprint(uint64(0x5ec2e75ec2e75ec2))) {
			s.Fatalf("the id of a lease is in %s, want it secret", text)
		}
		if !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("no match in %s", text)
		}
		return nil
	})
}

// siteToken returns the token of a new login.
func siteToken() string {
	encode, now := base64.RawURLEncoding.EncodeToString, time.Now().Unix()
	claims := fmt.Appendf(nil, `{"sub":"ann","sid":%q,"jti":%q,"iat":%d,"exp":%d}`,
		rand.Text(), rand.Text(), now, now+900)
	signed := encode([]byte(`{"alg":"HS256"}`)) + "." + encode(claims)
	mac := hmac.New(sha256.New, []byte(siteSecret))
	mac.Write([]byte(signed))
	return signed + "." + encode(mac.Sum(nil))
}

// The forward auth of two sidecars stands in for two instances of an application.
func TestDoctorPassesTwoRealInstances(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	out := s.run("doctor", siteToken(), siteToken(), "--url", s.first.URL+"/gateway/require",
		"--logout-url", s.first.URL+`/revokd.v1.RevocationService/Logout {"token":"{token}"}`,
		"--second-url", s.second.URL+"/gateway/require")
	want := regexp.MustCompile(strings.TrimPrefix(s.second.URL, "http://") + `/gateway/require +first token +refused`)
	if !want.MatchString(out) || strings.Contains(out, "accepted_late") {
		t.Errorf("revokd doctor prints %s, want a match for %s, and no accepted_late", out, want)
	}
}

// A killed replica is named after it is gone. A bulk load waits for its lease too.
func TestKilledReplicaIsNamed(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	list := filepath.Join(t.TempDir(), "users.csv")
	if err := os.WriteFile(list, []byte("user\nann\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.second.Kill()
	s.run("revoke", "--from-file", list)

	s.await(s.followers, `(?m)^\S+ +replica +\S+ +\d+ +[1-9]\d* .* ago .* ended$`)
	s.await(s.node.Stderr, `until a lease ran out.*kind=replica name=\S`)
	s.await(s.followers, `(?m)^\S+ .* short \(expired\)$`)
	s.await(s.metrics(s.node), `(?s)revokd_lease_expired_total [1-9].*revokd_lease_held 1\n.*`+
		`revokd_lease_wait_seconds_count{holders="replicas"} [1-9]`)

	s.await(s.metrics(s.first), `revokd_lease_held 1\n`)
	s.node.Kill()
	s.await(s.metrics(s.first), `revokd_lease_held 0\n`)
}

// forEachGranter runs test against a node, and against a sidecar. Each has a site of its own, because a lease that runs
// out shortens all others of its site.
func forEachGranter(t *testing.T, test func(s *site, granter *agentproc.Process)) {
	for _, name := range []string{"node", "sidecar"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t)
			test(s, map[string]*agentproc.Process{"node": s.node, "sidecar": s.first}[name])
		})
	}
}

// A library is a follower while it holds a lease.
func TestLibraryIsAFollower(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.takeLease(s.node)
	s.await(s.followers, `(?m)^\(library\) .* 127\.0\.0\.1:\d+ .* full$`)
}

// If a write waits for the lease of a library to run out, its node or sidecar names it.
func TestSilentLibraryIsNamed(t *testing.T) {
	t.Parallel()
	forEachGranter(t, func(s *site, p *agentproc.Process) {
		s.takeLease(p)
		s.run("revoke", "--token", siteToken())
		s.await(p.Stderr, `until a lease ran out.*kind=library .*address=127\.0\.0\.1:`)
		s.await(s.metrics(p), `revokd_lease_expired_total [1-9]`)
		if p == s.node {
			s.await(s.followers, `(?m)^- +library +\S+ +\d+ +[1-9]\d* .* ago +127\.0\.0\.1:\d+ .* ended$`)
		}
	})
}

// A library whose lease runs out is named, although no write has waited. That of a sidecar is named in its log.
func TestLapseIsNamedWithoutWrite(t *testing.T) {
	t.Parallel()
	forEachGranter(t, func(s *site, p *agentproc.Process) {
		s.name = "shop-7-ab12"
		s.takeLease(p)
		s.await(p.Stderr, `are short for ten minutes.* name=shop-7-ab12 address=127\.0\.0\.1:\d+ credential=`)
		if p == s.node {
			s.await(s.followers, `(?m)^\(no credential\) +\S+ ago +shop-7-ab12 +\S+ +127\.0\.0\.1:\d+$`)
		}
	})
}

// A library that keeps being late is listed without a lease, and logged.
func TestLateLibraryIsNamed(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.name = "worker-7-ab12"
	s.pollUntil(s.node, time.Second, `"time_ms":\d+,"limit":"late"`) // without lease_ms
	s.await(s.followers, `(?m)^worker-7-ab12 .* none \(late\)$`)
	s.await(s.metrics(s.node), `revokd_lease_limited{limit="late"} [1-9]`)
	s.await(s.node.Stderr, `withheld as late.* kind=library name=worker-7-ab12 address=127\.0\.0\.1:`)
}

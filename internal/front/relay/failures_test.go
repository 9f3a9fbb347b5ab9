package relay_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const (
	failedWrites  = "revokd_sidecar_writes_failed_total"
	invalidWrites = "revokd_sidecar_writes_invalid_total"
	failureLine   = "a logout or other write has failed"
)

func (s *sidecar) counter(name string) (n int) {
	s.Helper()
	_, page := s.Get("/metrics")
	_, value, _ := strings.Cut(page, "\n"+name+" ")
	if _, err := fmt.Sscan(value, &n); err != nil {
		s.Fatalf("reading %s from /metrics: %v, want a number", name, err)
	}
	return n
}

// revokeByEachProtocol sends one revocation by each method and protocol, and returns their number.
func (s *sidecar) revokeByEachProtocol() int {
	mint := func() string { return s.Mint(devissuer.Params{Sub: "canary-ann"}) }
	s.Post("Logout", `{"token":"`+mint()+`"}`)
	s.Post("Revoke", `{"token":"`+mint()+`"}`)
	s.Post("RevokeBatch", `{"items":[{"token":"`+mint()+`"}]}`)
	s.Post("Block", `{"who":{"user":"canary-bob"}}`)
	s.Send(http.MethodPost, oauth.RevokePath, apitest.FormType, "token="+mint())
	redis := apitest.DialRedis(s, s.redis)
	redis.Do("SETEX", "blacklist:canary", "60", "1")
	redis.Do("REVOKD.REVOKE", "TOKEN", mint(), "LOGOUT", "SESSION")
	return 7 // four API methods, OAuth and two Redis commands
}

// In every protocol, a failed revocation shows in the metrics, the log and /readyz.
func TestFailedWritesAreCountedAndLogged(t *testing.T) {
	t.Parallel()
	// The key is the kind of error that the fault causes, or "" for none. For "full", the node has room for one record,
	// which the fault uses up.
	for kind, fault := range map[string]func(*sidecar){
		"":        func(*sidecar) {},
		"no_node": func(s *sidecar) { s.up.down.Store(true) },
		"full":    func(s *sidecar) { s.node.Post("Revoke", `{"who":{"user":"first"}}`) },
	} {
		s := startSidecar(t, "writer", func(c *apitest.Setup) {
			if kind == "full" {
				c.Node.Store.MaxItems = 1
			}
		})

		fault(s)
		want := s.revokeByEachProtocol()
		if kind == "" {
			want = 0
		}
		s.Post("Status", `{}`) // a failed read must not be counted

		_, health := s.Get("/readyz")
		if strings.Contains(health, "has failed with "+kind) != (kind != "") {
			t.Errorf("fault %q: GET /readyz = %s, want a warning exactly if there is a fault", kind, health)
		}

		log := s.log.String()
		if got := s.counter(failedWrites); got != want || strings.Count(log, failureLine) != want {
			t.Errorf("fault %q: %s = %d, want %d, and as many lines in the log:\n%s",
				kind, failedWrites, got, want, log)
		}
		lacksKind := kind != "" && !strings.Contains(log, "kind="+kind)
		hasClaimOrJWT := strings.Contains(log, "canary") || strings.Contains(log, "eyJ")
		if lacksKind || hasClaimOrJWT {
			t.Errorf("fault %q: log = %s, want the kind in it, and no claim value or token", kind, log)
		}
	}
}

// Logouts with bad tokens have a counter and a log rate limit of their own, so that they cannot hide real failures.
func TestBadTokensNeitherAlertNorFloodTheLog(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	began := time.Now()
	for range 100 {
		s.Post("Logout", `{"token":"canary"}`)
	}

	if failed, invalid := s.counter(failedWrites), s.counter(invalidWrites); failed != 0 || invalid != 100 {
		t.Errorf("counters after 100 bad logouts = %d failed and %d invalid, want 0 and 100", failed, invalid)
	}
	allowed := 10 + int(time.Since(began)/time.Second) // a burst of 10, and then one line per second
	if lines := strings.Count(s.log.String(), failureLine); lines < 10 || lines > allowed {
		t.Errorf("the log has %d failure lines, want 10 to %d", lines, allowed)
	}

	// A real failure is still logged.
	s.up.down.Store(true)
	s.Post("Revoke", annRequest)
	if !strings.Contains(s.log.String(), "kind=no_node") {
		t.Errorf("log after a Revoke while the node is down = %s, want kind=no_node", s.log.String())
	}
}

// Each protocol raises logouts_lost by itself. A further failure does not clear it, but a success does.
func TestEachFailedWriteRaisesLogoutsLost(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*sidecar, string){
		"SETEX": func(s *sidecar, id string) { apitest.DialRedis(s, s.redis).Do("SETEX", "blacklist:"+id, "60", "1") },
		"RevokeBatch": func(s *sidecar, id string) {
			s.Post("RevokeBatch", `{"items":[{"who":{"user":"`+id+`"}}]}`)
		},
	} {
		s := startSidecar(t, "writer", func(c *apitest.Setup) { c.Node.IssuerRecords = 1 })
		want := func(when string, lost bool) {
			t.Helper()
			if _, page := s.Get("/readyz"); strings.Contains(page, "logouts_lost") != lost {
				t.Errorf("%s %s: /readyz = %s, want logouts_lost: %t", name, when, page, lost)
			}
		}

		s.up.down.Store(true)
		write(s, "first")
		want("without a node", true)
		write(s, "first")
		want("again", true)

		s.up.down.Store(false)
		write(s, "first")
		want("with a node", false)
		write(s, "second")
		want("beyond the quota", true)
	}
}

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
		s.Fatalf("%s: %v", name, err)
	}
	return n
}

// revokeEverywhere sends one revocation by each method and protocol, and returns their number.
func (s *sidecar) revokeEverywhere() int {
	mint := func() string { return s.Mint(devissuer.Params{Sub: "canary-ann"}) }
	s.Post("Logout", `{"token":"`+mint()+`"}`)
	s.Post("Revoke", `{"token":"`+mint()+`"}`)
	s.Post("RevokeBatch", `{"items":[{"token":"`+mint()+`"}]}`)
	s.Post("Block", `{"who":{"user":"canary-bob"}}`)
	s.Send(http.MethodPost, oauth.RevokePath, apitest.FormType, "token="+mint())
	redis := apitest.DialRedis(s, s.redis)
	redis.Do("SETEX", "blacklist:canary", "60", "1")
	redis.Do("REVOKD.REVOKE", "TOKEN", mint(), "LOGOUT", "SESSION")
	return 7
}

func TestFailedWritesLeaveATrace(t *testing.T) {
	t.Parallel()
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
		want := s.revokeEverywhere()
		if kind == "" {
			want = 0
		}
		s.Post("Status", `{}`) // a read is no lost logout
		_, health := s.Get("/readyz")
		if strings.Contains(health, "has failed with "+kind) != (kind != "") {
			t.Errorf("%s: the health is %s", kind, health)
		}
		log := s.log.String()
		if got := s.counter(failedWrites); got != want || strings.Count(log, failureLine) != want {
			t.Errorf("%s: %v failures, want %d, and the log is\n%s", kind, got, want, log)
		}
		if kind != "" && !strings.Contains(log, "kind="+kind) || strings.Contains(log, "canary") ||
			strings.Contains(log, "eyJ") {
			t.Errorf("%s: the log is\n%s", kind, log)
		}
	}
}

func TestBadTokensNeitherPageNorFloodTheLog(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, "writer")
	began := time.Now()
	for range 100 {
		s.Post("Logout", `{"token":"canary"}`)
	}
	if failed, invalid := s.counter(failedWrites), s.counter(invalidWrites); failed != 0 || invalid != 100 {
		t.Errorf("%v failed and %v invalid", failed, invalid)
	}
	allowed := 10 + int(time.Since(began)/time.Second)
	if lines := strings.Count(s.log.String(), failureLine); lines < 10 || lines > allowed {
		t.Errorf("%d lines, want 10 to %d", lines, allowed)
	}
	s.up.down.Store(true)
	s.Post("Revoke", ann)
	if !strings.Contains(s.log.String(), "kind=no_node") {
		t.Error("bad tokens have kept a real failure out of the log")
	}
}

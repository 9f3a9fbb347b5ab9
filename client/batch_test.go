package client

import (
	"strconv"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

func TestCheckBatch(t *testing.T) {
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			s := newServer(t, "127.0.0.1:0")
			tokens := []*revocation.Claims{new(revocation.Claims)} // cannot be judged
			for i := range 2*checksAtOnce + 3 {
				id := "token-id-" + strconv.Itoa(i)
				if tokens = append(tokens, claims(t, id)); i%3 == 0 {
					s.revoke(t, revocation.Request{Match: match(t, "iss=i,jti="+id), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()})
				}
			}
			c := open(t, Config{Addrs: []string{s.addr}, Mode: mode, AskTimeout: 10 * time.Second})
			level(t, c, s)
			agree := func(wantActive int) {
				t.Helper()
				got := c.CheckBatch(make([]revocation.Verdict, 1), tokens)[1:]
				if len(got) != len(tokens) {
					t.Fatalf("%d verdicts for %d tokens", len(got), len(tokens))
				}
				active := 0
				for i, v := range got {
					if one := c.Check(tokens[i]); v.Status != one.Status || v.Cause != one.Cause || v.Rule.ExpiresAt != one.Rule.ExpiresAt {
						t.Errorf("token %d: %+v, and alone %+v", i, v, one)
					}
					if v.Status == revocation.Active {
						active++
					}
				}
				if active != wantActive {
					t.Errorf("%d tokens are active, want %d", active, wantActive)
				}
			}
			agree(23)
			if mode == Full {
				until(t, c, "the first comparison is over", func() bool { // its allocations would be counted
					c.mu.Lock()
					defer c.mu.Unlock()
					stats := c.core.Stats()
					return stats.AuditsEqual+stats.AuditDifferences > 0
				})
				room := make([]revocation.Verdict, 0, len(tokens))
				if n := testing.AllocsPerRun(1000, func() { c.CheckBatch(room, tokens) }); n != 0 {
					t.Errorf("%v allocations", n)
				}
			}
			if err := c.Close(); err != nil {
				t.Fatal(err)
			}
			agree(0)
		})
	}
}

package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// A node that has accepted tokens of a year does not start with a default lifetime that refuses them, and names the
// flag. A token that it has refused, or only short ones, do not keep it from starting.
func TestNodeThatHasSeenLongTokensNeedsAStatedLifetime(t *testing.T) {
	t.Parallel()
	policy := func(refuses bool) revocation.Policy {
		return revocation.Policy{Together: true, Default: revocation.Settings{
			MaxTokenLifetime: 90 * 24 * time.Hour, AgesOut: true, RefusesLonger: refuses,
		}}
	}
	for name, c := range map[string]struct {
		life        time.Duration // of the token that the first run sees
		before, now bool          // RefusesLonger in the first and the second run
		wantErr     bool
	}{
		"upgraded":               {life: revocation.Year, now: true, wantErr: true},
		"upgraded with the flag": {life: revocation.Year},
		"upgraded, short tokens": {life: time.Hour, now: true},
		"restarted":              {life: revocation.Year, before: true, now: true},
	} {
		cfg := Config{Dir: t.TempDir(), Clock: clocktest.New(start), Policy: policy(c.before)}
		first, stop := runNode(t, cfg)
		claims, err := revocation.ParseClaims(
			fmt.Appendf(nil, `{"sub":"alice","iat":%d,"exp":%d}`, start.Unix(), start.Add(c.life).Unix()))
		if err != nil {
			t.Fatalf("ParseClaims: %v", err)
		}
		first.Saw(claims, 0, "")
		if err := first.runHousekeeping(t.Context()); err != nil {
			t.Fatalf("runHousekeeping: %v", err)
		}
		cfg = first.cfg
		stop()

		cfg.Policy = policy(c.now)
		second, err := New(cfg)
		if err != nil {
			t.Fatalf("New: %v", err)
		}
		err = second.start(t.Context())
		if (err != nil) != c.wantErr || err != nil && !strings.Contains(err.Error(), "--token-lifetime") {
			t.Errorf("%s: start = %v, want an error that names --token-lifetime: %t", name, err, c.wantErr)
		}
		_ = second.Close()
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

var errNoRow = errors.New("no such key")

// database is a fake database. Every key has the same row, which is just a version number. Version 0 means that the key
// is deleted.
type database struct {
	version, reads atomic.Int64
	claims         Match  // returned with each row
	afterRead      func() // runs once, between a read and its return
}

// load is a RowsConfig.Load.
func (d *database) load(context.Context, string) (int64, Match, error) {
	d.reads.Add(1)
	version := d.version.Load()
	if f := d.afterRead; f != nil {
		d.afterRead = nil
		f()
	}
	if version == 0 {
		return 0, nil, errNoRow
	}
	return version, d.claims, nil
}

// rowsRig is a Rows cache with its fake database, its client and a node.
type rowsRig struct {
	*testing.T
	server *rig.Server
	client *Client
	db     *database
	rows   *Rows[int64]
}

// issuersTogether is a policy under which the claims of a row need no iss.
var issuersTogether = revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}

// newRowsRig returns a rig whose row has version 1, and belongs to the API key 7, the user ann and the tenant acme.
func newRowsRig(
	t *testing.T, policy revocation.Policy, clientCfg Config, hooks replica.Hooks, cfg RowsConfig[int64],
) *rowsRig {
	t.Helper()
	r := &rowsRig{T: t, server: rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Policy: policy})}
	clientCfg.Addrs = []string{r.server.Addr}
	r.client = OpenReadyWith(t, clientCfg, hooks)

	r.db = &database{claims: Match{"api_key_id": 7, "sub": "ann", "tenant_id": "acme"}}
	r.db.version.Store(1)
	cfg.Load = r.db.load
	var err error
	if r.rows, err = NewRows(r.client, cfg); err != nil {
		t.Fatalf("NewRows: %v", err)
	}
	return r
}

// wantVersion ends the test unless Get returns this version of the row, or errNoRow for version 0. It reports whether
// Get has read the database. Every row has version 1 until a test changes it (see newRowsRig).
func (r *rowsRig) wantVersion(key string, want int64) (readDB bool) {
	r.Helper()
	before := r.db.reads.Load()
	got, err := r.rows.Get(r.Context(), key)
	if got != want || (want == 0) != errors.Is(err, errNoRow) {
		r.Fatalf("Get(%s) = version %d, %v, want version %d", key, got, err, want)
	}
	return r.db.reads.Load() > before
}

// wantCached ends the test unless a first Get reads version 1 from the database, and a second one does not.
func (r *rowsRig) wantCached(key string) {
	r.Helper()
	if readDB := r.wantVersion(key, 1); !readDB {
		r.Fatalf("the first Get(%s) came from the cache, want a database read", key)
	}
	if readDB := r.wantVersion(key, 1); readDB {
		r.Fatalf("the second Get(%s) read the database, want the cached row", key)
	}
}

// commitAndRevoke changes the row as an application must: it first commits the version, and then revokes m.
func (r *rowsRig) commitAndRevoke(version int64, m Match, o ...Option) {
	r.Helper()
	r.db.version.Store(version)
	if _, err := r.client.Revoke(r.Context(), m, o...); err != nil {
		r.Fatalf("Revoke: %v", err)
	}
}

// waitFor polls ok for up to 30 s, and ends the test on a timeout.
func (r *rowsRig) waitFor(what string, ok func() bool) {
	r.Helper()
	WaitFor(r.T, r.client, what, ok)
}

// A row is served from the cache until its key, user or tenant is revoked. It is then read again, and later cached
// again.
func TestRowsAreReadAgainAfterRevocation(t *testing.T) {
	t.Parallel()
	for _, m := range []Match{
		{"api_key_id": 7}, {"api_key_id": "7"}, {"api_key_id": 7, "sub": "ann"}, {"sub": "ann"}, {"tenant_id": "acme"},
	} {
		t.Run(fmt.Sprint(m), func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				// The row has api_key_id 7, sub ann and tenant_id acme, so m matches it. The small Skew lets it be
				// cached again soon after a revocation.
				r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{},
					RowsConfig[int64]{Skew: time.Millisecond})
				r.wantCached("k")

				// The revocation of another user leaves the row cached, at its first version, 1.
				r.commitAndRevoke(1, Match{"sub": "bob"})
				if readDB := r.wantVersion("k", 1); readDB {
					t.Error("Get read the database after another user was revoked, want the cached row")
				}

				// Each change is seen at once, even if several fall into one second or one millisecond.
				for version := int64(2); version < 20; version++ {
					r.commitAndRevoke(version, m)
					r.wantVersion("k", version)
				}
				r.waitFor("the row in the cache again", func() bool {
					readDB := r.wantVersion("k", 19) // the last version of the loop
					return !readDB
				})

				// A deleted row is gone at once, and that error is not cached.
				r.commitAndRevoke(0, m)
				r.wantVersion("k", 0)
				r.db.version.Store(20)
				r.wantVersion("k", 20)
			})
		})
	}
}

// A row may be changed and revoked while a read of its old version is still under way. The old version must not be
// served from the cache afterwards.
func TestRowsDoNotCacheReadOvertakenByRevocation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{}, RowsConfig[int64]{Skew: time.Millisecond})

		// The row is deleted (version 0) and its API key revoked after the database has read version 1.
		r.db.afterRead = func() {
			r.commitAndRevoke(0, Match{"api_key_id": 7})
			cutoff := time.Now().UnixMilli()
			r.waitFor("a time after the cutoff", func() bool { return r.client.r.Now() > cutoff+1 })
		}

		r.wantVersion("k", 1) // the overtaken read
		r.wantVersion("k", 0)
	})
}

// A revocation invalidates a cached row even if the application's clock is wrong, the writing node's clock lags by less
// than Skew, or the policy allows for backdated tokens.
func TestRowsSeeRevocationsDespiteClockSkew(t *testing.T) {
	t.Parallel()
	t.Run("the application is an hour ahead", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			clk := &rig.ShiftedWallClock{Clock: rig.Clock()}
			clk.Offset.Store(int64(time.Hour))
			r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{Clock: clk}, RowsConfig[int64]{})
			r.wantCached("k")
			r.commitAndRevoke(0, Match{"sub": "ann"})
			r.wantVersion("k", 0)
		})
	})
	t.Run("the writing node is behind", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{}, RowsConfig[int64]{})
			var behind Option
			r.db.afterRead = func() { behind = IssuedBefore(time.Now().Add(-4 * time.Second)) } // Skew is 5 s
			r.wantVersion("k", 1)
			r.commitAndRevoke(2, Match{"sub": "ann"}, behind)
			r.wantVersion("k", 2)
		})
	})
	t.Run("the issuer backdates", func(t *testing.T) {
		rig.InVirtualTime(t, func(t *testing.T) {
			policy := issuersTogether
			policy.Default.Backdated = 5 * time.Minute
			r := newRowsRig(t, policy, Config{}, replica.Hooks{}, RowsConfig[int64]{})
			r.wantVersion("k", 1)
			r.commitAndRevoke(0, Match{"sub": "ann"})
			r.wantVersion("k", 0)
		})
	})
}

// A revoked row stays in the cache if nobody asks for it. It must not become Active again when its revocation expires
// after the token lifetime, even with a MaxAge far above that.
func TestCachedRowExpiresBeforeItsCutoffIsEvicted(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		policy := issuersTogether
		policy.Default.MaxTokenLifetime = time.Minute
		r := newRowsRig(t, policy, Config{}, replica.Hooks{}, RowsConfig[int64]{MaxAge: 1000 * time.Hour})
		r.wantCached("k")
		claims := r.rows.order.Front().Value.(*cachedRow[int64]).claims
		r.commitAndRevoke(0, Match{"sub": "ann"})

		// The row's claims end before their revocation may be evicted.
		v := r.client.Check(claims)
		exp, _ := claims.ExpiresAt()
		if v.Status != revocation.Revoked || exp > int64(v.Rule.ExpiresAt)*1000 {
			t.Fatalf("Check(revoked row that expires at %d ms) = %+v, want a rule that is kept that long", exp, v)
		}
	})
}

// A database change that nobody revokes is noticed after MaxAge.
func TestRowsAreReadAgainAfterMaxAge(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{},
			RowsConfig[int64]{MaxAge: 20 * time.Millisecond})
		r.wantVersion("k", 1)
		r.db.version.Store(0) // and nobody revokes
		r.waitFor("the deletion of the row", func() bool {
			_, err := r.rows.Get(t.Context(), "k")
			return errors.Is(err, errNoRow)
		})
	})
}

// While the replica is stale, every Get reads the database, even if the client fails open.
func TestRowsReadDatabaseWhileReplicaIsStale(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cfg := Config{MaxStaleness: 100 * time.Millisecond, OnUnknown: Allow()}
		r := newRowsRig(t, issuersTogether, cfg, replica.Hooks{}, RowsConfig[int64]{})
		r.wantVersion("k", 1)

		r.server.Stop()
		r.waitFor("a stale replica", func() bool {
			readDB := r.wantVersion("k", 1) // the row is unchanged
			return readDB && r.client.Status().QuorumAge > time.Second/10
		})
		r.db.version.Store(0)
		r.wantVersion("k", 0)
	})
}

// The cache holds at most MaxRows rows, also with concurrent callers.
func TestRowsHoldAtMostMaxRows(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{}, RowsConfig[int64]{MaxRows: 10})

		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				for i := range 100 {
					if _, err := r.rows.Get(t.Context(), fmt.Sprint(i)); err != nil {
						t.Errorf("Get: %v", err)
					}
				}
			})
		}
		callers.Wait()
		if len(r.rows.byKey) != 10 || r.rows.order.Len() != 10 {
			t.Errorf("the cache has %d rows in its map and %d in its list, want 10",
				len(r.rows.byKey), r.rows.order.Len())
		}
	})
}

// A full cache evicts the row that was read first.
func TestRowsEvictOldestBeyondMaxRows(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{}, RowsConfig[int64]{MaxRows: 10})

		// The eleventh new row evicts the first one, and no other. No row changes, so each Get returns version 1.
		for i := range 11 {
			r.wantVersion(fmt.Sprint("new", i), 1)
		}
		if readDB := r.wantVersion("new1", 1); readDB {
			t.Error("Get(second-oldest row) read the database, want the cached row")
		}
		if readDB := r.wantVersion("new0", 1); !readDB {
			t.Error("Get(oldest row) came from the cache, want it evicted")
		}
	})
}

// If Load returns claims that a revocation would silently miss, Get fails with ErrConfig.
func TestRowsRejectClaimsThatRevocationsWouldMiss(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		// This node tells issuers apart, and finds the user in oid. So a row needs both iss and oid.
		apart := revocation.Policy{Issuers: map[string]revocation.Settings{"i": {UserClaim: "oid"}}}
		r := newRowsRig(t, apart, Config{}, replica.Hooks{}, RowsConfig[int64]{})

		for name, claims := range map[string]Match{
			"no claims":                      nil,
			"no iss":                         {"oid": "ann"},
			"no oid":                         {"iss": "i", "sub": "ann"},
			"a value of an unsupported type": {"iss": "i", "oid": 1.5},
			"an iat, which Rows sets itself": {"iss": "i", "oid": "ann", "iat": 1},
		} {
			r.db.claims = claims
			if _, err := r.rows.Get(t.Context(), "k"); !errors.Is(err, ErrConfig) {
				t.Errorf("Get with %s = %v, want ErrConfig", name, err)
			}
		}

		// With the right claims the row is cached, and revoking its user invalidates it.
		r.db.claims = Match{"iss": "i", "oid": "ann"}
		r.wantCached("k")
		r.db.version.Store(0)
		if _, err := r.client.RevokeWho(t.Context(), Who{User: "ann"}); err != nil {
			t.Fatalf("RevokeWho: %v", err)
		}
		r.wantVersion("k", 0)
	})
}

// NewRows returns ErrConfig without a Load function, and for a negative Skew or MaxRows.
func TestNewRowsRejectsInvalidConfig(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{}, RowsConfig[int64]{})

		for _, cfg := range []RowsConfig[int64]{{}, {Load: r.db.load, Skew: -1}, {Load: r.db.load, MaxRows: -1}} {
			if _, err := NewRows(r.client, cfg); !errors.Is(err, ErrConfig) {
				t.Errorf("NewRows(%+v) = %v, want ErrConfig", cfg, err)
			}
		}
	})
}

// A cached row is not used while the replica lacks a write that the caller's consistency token names.
func TestRowsReadDatabaseWhileNamedWriteIsMissing(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var sessions rig.Sessions
		r := newRowsRig(t, issuersTogether, Config{}, replica.Hooks{Transport: sessions.Wrap}, RowsConfig[int64]{})
		r.wantCached("key")

		sessions.Hold()
		r.db.version.Store(2)
		after := r.server.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "sub=ann")})
		if got, err := r.rows.Get(WithAfter(t.Context(), after), "key"); got != 2 || err != nil {
			t.Errorf("Get = version %d, %v, want version 2", got, err)
		}
	})
}

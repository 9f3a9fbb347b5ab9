package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

var errNoRow = errors.New("no such key")

// database has one row for each key: its version. Version 0 is a deleted key.
type database struct {
	version, reads atomic.Int64
	claims         Match
	afterRead      func() // runs once, between a read and its return
}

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

// rowsRig is a cache of a database beside a node.
type rowsRig struct {
	*testing.T
	server *server
	client *Client
	db     *database
	rows   *Rows[int64]
}

var issuersTogether = revocation.Policy{Together: true, Default: revocation.Settings{AgesOut: true}}

func newRowsRig(t *testing.T, policy revocation.Policy, of Config, cfg RowsConfig[int64]) *rowsRig {
	t.Helper()
	r := &rowsRig{T: t, server: newServerWith(t, "127.0.0.1:0", node.Config{Key: testKey, Policy: policy})}
	of.Addrs = []string{r.server.addr}
	r.client = openReady(t, of)
	r.db = &database{claims: Match{"api_key_id": 7, "sub": "ann", "tenant_id": "acme"}}
	r.db.version.Store(1)
	cfg.Load = r.db.load
	var err error
	if r.rows, err = NewRows(r.client, cfg); err != nil {
		t.Fatalf("NewRows: %v", err)
	}
	return r
}

// wantVersion wants a version of a row, and reports whether the database was read.
func (r *rowsRig) wantVersion(key string, want int64) (read bool) {
	r.Helper()
	before := r.db.reads.Load()
	got, err := r.rows.Get(r.Context(), key)
	if got != want || (want == 0) != errors.Is(err, errNoRow) {
		r.Fatalf("version %d (%v), want %d", got, err, want)
	}
	return r.db.reads.Load() > before
}

// commitAndRevoke commits a version, and then revokes.
func (r *rowsRig) commitAndRevoke(version int64, m Match, o ...Option) {
	r.Helper()
	r.db.version.Store(version)
	if _, err := r.client.Revoke(r.Context(), m, o...); err != nil {
		r.Fatalf("Revoke: %v", err)
	}
}

func (r *rowsRig) waitFor(what string, ok func() bool) {
	r.Helper()
	for deadline := time.Now().Add(30 * time.Second); !ok(); time.Sleep(time.Millisecond) { // between polls
		if time.Now().After(deadline) {
			r.Fatalf("never: %s", what)
		}
	}
}

// Vector 20: a row comes from memory until its key, user or tenant is revoked, and then from memory again.
func TestRowsEndAtARevocation(t *testing.T) {
	t.Parallel()
	for _, m := range []Match{
		{"api_key_id": 7}, {"api_key_id": "7"}, {"api_key_id": 7, "sub": "ann"}, {"sub": "ann"}, {"tenant_id": "acme"},
	} {
		t.Run(fmt.Sprint(m), func(t *testing.T) {
			r := newRowsRig(t, issuersTogether, Config{}, RowsConfig[int64]{Skew: time.Millisecond})
			if !r.wantVersion("k", 1) || r.wantVersion("k", 1) {
				t.Fatal("want one read, and then none")
			}
			r.commitAndRevoke(1, Match{"sub": "bob"})
			if r.wantVersion("k", 1) {
				t.Error("the revocation of another user has ended the row")
			}
			for version := int64(2); version < 20; version++ { // several within one second, or one millisecond
				r.commitAndRevoke(version, m)
				r.wantVersion("k", version)
			}
			r.waitFor("the row comes from memory again", func() bool { return !r.wantVersion("k", 19) })
			r.commitAndRevoke(0, m)
			r.wantVersion("k", 0)
			r.db.version.Store(20)
			r.wantVersion("k", 20) // an error is not cached
		})
	}
}

// The change and its revocation both happen while a read of the former row is under way.
func TestRowsOvertakenRead(t *testing.T) {
	t.Parallel()
	r := newRowsRig(t, issuersTogether, Config{}, RowsConfig[int64]{Skew: time.Millisecond})
	r.db.afterRead = func() {
		r.commitAndRevoke(0, Match{"api_key_id": 7})
		cutoff := time.Now().UnixMilli()
		r.waitFor("the cutoff is past", func() bool { return r.client.now.Load() > cutoff+1 })
	}
	r.wantVersion("k", 1)
	r.wantVersion("k", 0)
}

func TestRowsWithWrongClocks(t *testing.T) {
	t.Parallel()
	t.Run("the application is an hour ahead", func(t *testing.T) {
		clk := &shiftedWallClock{Clock: clock.System()}
		clk.offset.Store(int64(time.Hour))
		r := newRowsRig(t, issuersTogether, Config{clock: clk}, RowsConfig[int64]{})
		if !r.wantVersion("k", 1) || r.wantVersion("k", 1) {
			t.Fatal("want one read, and then none")
		}
		r.commitAndRevoke(0, Match{"sub": "ann"})
		r.wantVersion("k", 0)
	})
	t.Run("the writing node is behind", func(t *testing.T) {
		r := newRowsRig(t, issuersTogether, Config{}, RowsConfig[int64]{})
		var behind Option
		r.db.afterRead = func() { behind = IssuedBefore(time.Now().Add(-4 * time.Second)) }
		r.wantVersion("k", 1)
		r.commitAndRevoke(2, Match{"sub": "ann"}, behind)
		r.wantVersion("k", 2)
	})
	t.Run("the issuer backdates", func(t *testing.T) {
		policy := issuersTogether
		policy.Default.Backdated = 5 * time.Minute
		r := newRowsRig(t, policy, Config{}, RowsConfig[int64]{})
		r.wantVersion("k", 1)
		r.commitAndRevoke(0, Match{"sub": "ann"})
		r.wantVersion("k", 0)
	})
}

// A row that nobody asks for stays in memory. It must not count again when its cutoff is forgotten.
func TestRowsDoNotOutliveACutoff(t *testing.T) {
	t.Parallel()
	policy := issuersTogether
	policy.Default.MaxTokenLifetime = time.Minute
	r := newRowsRig(t, policy, Config{}, RowsConfig[int64]{MaxAge: 1000 * time.Hour})
	if !r.wantVersion("k", 1) || r.wantVersion("k", 1) {
		t.Fatal("want one read, and then none")
	}
	claims := r.rows.order.Front().Value.(*cachedRow[int64]).claims
	r.commitAndRevoke(0, Match{"sub": "ann"})
	table := r.client.data.Load().table
	for later := time.Duration(0); later < time.Hour; later += time.Second {
		if v := table.Check(claims, time.Now().Add(later).UnixMilli()); v.Status == revocation.Active {
			t.Fatalf("the row is active again after %s", later)
		}
	}
}

func TestRowsMaxAge(t *testing.T) {
	t.Parallel()
	r := newRowsRig(t, issuersTogether, Config{}, RowsConfig[int64]{MaxAge: 20 * time.Millisecond})
	r.wantVersion("k", 1)
	r.db.version.Store(0) // and nobody revokes
	r.waitFor("the row is read again", func() bool {
		_, err := r.rows.Get(t.Context(), "k")
		return errors.Is(err, errNoRow)
	})
}

// Without revokd the database answers, also for a client that lets tokens pass then.
func TestRowsWithoutANode(t *testing.T) {
	t.Parallel()
	r := newRowsRig(t, issuersTogether, Config{MaxStaleness: 100 * time.Millisecond, OnUnknown: Allow()}, RowsConfig[int64]{})
	r.wantVersion("k", 1)
	r.server.stop()
	r.waitFor("the view is old", func() bool { return r.wantVersion("k", 1) && r.client.Status().QuorumAge > time.Second/10 })
	r.db.version.Store(0)
	r.wantVersion("k", 0)
}

func TestRowsAreBounded(t *testing.T) {
	t.Parallel()
	r := newRowsRig(t, issuersTogether, Config{}, RowsConfig[int64]{MaxRows: 10})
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
		t.Errorf("%d and %d rows, want 10", len(r.rows.byKey), r.rows.order.Len())
	}
	for i := range 11 {
		r.wantVersion(fmt.Sprint("new", i), 1)
	}
	if r.wantVersion("new1", 1) || !r.wantVersion("new0", 1) {
		t.Error("the oldest row must leave, and no other")
	}
}

// Claims that a revocation would miss are refused.
func TestRowsRefuseClaims(t *testing.T) {
	t.Parallel()
	apart := revocation.Policy{Issuers: map[string]revocation.Settings{"i": {UserClaim: "oid"}}}
	r := newRowsRig(t, apart, Config{}, RowsConfig[int64]{})
	for _, claims := range []Match{
		nil, {"oid": "ann"}, {"iss": "i", "sub": "ann"}, {"iss": "i", "oid": 1.5}, {"iss": "i", "oid": "ann", "iat": 1},
	} {
		r.db.claims = claims
		if _, err := r.rows.Get(t.Context(), "k"); !errors.Is(err, ErrConfig) {
			t.Errorf("%v: %v", claims, err)
		}
	}
	r.db.claims = Match{"iss": "i", "oid": "ann"}
	if !r.wantVersion("k", 1) || r.wantVersion("k", 1) {
		t.Fatal("want one read, and then none")
	}
	r.db.version.Store(0)
	if _, err := r.client.RevokeWho(t.Context(), Who{User: "ann"}); err != nil {
		t.Fatalf("RevokeWho: %v", err)
	}
	r.wantVersion("k", 0)
	for _, cfg := range []RowsConfig[int64]{{}, {Load: r.db.load, Skew: -1}, {Load: r.db.load, MaxRows: -1}} {
		if _, err := NewRows(r.client, cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("%+v: %v", cfg, err)
		}
	}
}

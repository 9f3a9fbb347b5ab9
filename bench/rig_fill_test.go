package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// withProgram returns options with a freshly built revokd.
func withProgram(t *testing.T) options {
	t.Helper()
	program := filepath.Join(t.TempDir(), "revokd")
	gobuild.Build(t, program, gobuild.Root(t), "./cmd/revokd")
	return options{program: program}
}

// A filled node has the very records that logouts through the API store, apart from their times and reasons. Of
// the records for lookups by jti, which expire with the token that a logout was given, it has only some.
func TestFillEqualsLogouts(t *testing.T) {
	const count = 31
	o, ctx, cycle := withProgram(t), t.Context(), firstShapes(len(shapes))

	filled := storedAfter(t, o, func(r *rig, n *node) error { return r.fillAndStop(ctx, n, count, cycle) })
	loggedOut := storedAfter(t, o, func(r *rig, n *node) error {
		c, err := r.openClient(ctx, n)
		if err != nil {
			return err
		}
		var wg sync.WaitGroup // a logout everywhere waits for the next second
		errs := make([]error, count)
		for i := range count {
			logout, token := c.Logout, revokedLogin(i, len(shapes)).token()
			switch i % len(shapes) {
			case tokenShape:
				logout = c.RevokeToken
			case userShape:
				logout = c.LogoutEverywhere
			}
			wg.Go(func() { _, errs[i] = logout(ctx, token) })
		}
		wg.Wait()
		return errors.Join(errors.Join(errs...), n.holds(count, cycle), n.stop(ctx))
	})

	if len(filled) < count || !maps.Equal(filled, loggedOut) {
		t.Errorf("the fill stores %d records, want the %d of the API:\n%v\n%v",
			len(filled), len(loggedOut), filled, loggedOut)
	}
}

// storedAfter returns the records in the journal of a new node, after write has filled and stopped it. It leaves out
// those for lookups by jti, but demands one, and that none lasts much longer than a token.
func storedAfter(t *testing.T, o options, write func(*rig, *node) error) map[revocation.Record]bool {
	t.Helper()
	key, records := revocation.Key([]byte(secret[:16])), map[revocation.Record]bool{}
	jtiShape, byJTI := revocation.Shape{Names: []string{"iss", "jti", "token.given"}}, 0
	inScope(t, o, func(r *rig) error {
		if err := os.WriteFile(filepath.Join(r.dir, "key"), fmt.Appendf(nil, "%x", secret[:16]), 0o600); err != nil {
			return err
		}
		addr, err := freeAddr()
		if err != nil {
			return err
		}
		n, err := r.newNodeOn(loopback, "n1", addr, "--insecure", "--key-file", "key")
		if err != nil {
			return err
		}
		if err := n.start(t.Context()); err != nil {
			return err
		}
		if err := write(r, n); err != nil {
			return err
		}

		var last replication.Dot
		j, err := n.openJournal(t.Context(), key, func(entry []byte) {
			last = max(last, replication.Dot(binary.BigEndian.Uint64(entry[revocation.RecordSize:])))
			record, err := revocation.ParseRecord(entry[:revocation.RecordSize])
			if err != nil {
				t.Errorf("ParseRecord(%x) = %v, want a record", entry, err)
			}
			if record.Shape == jtiShape.ID() {
				byJTI++
				if left := time.Unix(int64(record.ExpiresAt), 0).Sub(started); left > 2*time.Hour {
					t.Errorf("a record for lookups by jti lasts %v, want about the hour of its token", left)
				}
				return
			}
			record.Value, record.ExpiresAt, record.Reason = 0, 0, 0
			records[record] = true
		})
		if err != nil {
			return err
		}
		if got, _ := j.Get(vectorKey(last)); !bytes.Equal(got, binary.BigEndian.AppendUint64(nil, last.Number())) {
			t.Errorf("the version vector has %x, want the last record's number %x", got, last.Number())
		}
		return j.Close()
	})
	if byJTI == 0 {
		t.Error("the journal has no record for lookups by jti, want one")
	}
	return records
}

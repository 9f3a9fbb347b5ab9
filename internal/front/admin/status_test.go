package admin_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A revocation that names no issuer applies to all. If there are several issuers, Status counts such records in a note.
func TestStatusNotesRevocationsForAllIssuers(t *testing.T) {
	t.Parallel()
	// statusAfterRevocations revokes a user once without and once with an issuer, and returns the status as text.
	statusAfterRevocations := func(f *apitest.Fixture) string {
		for _, body := range []string{`{"match":{"claims":{"sub":"canary"}}}`, `{"match":{"claims":{"iss":"https://b.example","sub":"canary"}}}`} {
			if r := f.Post("Revoke", body); r.Code != "ok" {
				t.Fatalf("Revoke(%s) = %+v, want ok", body, r)
			}
		}
		f.Node.Recount()
		return fmt.Sprint(f.Post("Status", "{}").Message)
	}

	if text := statusAfterRevocations(apitest.Start(t)); strings.Contains(text, "all_issuers") {
		t.Errorf("Status with one issuer = %s, want no note all_issuers", text)
	}

	// With a second issuer, the note lists the record by "sub", but not the one by "iss and sub".
	text := statusAfterRevocations(apitest.Start(t, func(c *apitest.Setup) {
		c.Others = []string{"https://b.example"}
	}))
	if !strings.Contains(text, "all_issuers") || !strings.Contains(text, "sub (records: 1, until 2") ||
		strings.Contains(text, "iss and") {
		t.Errorf("Status with two issuers = %s, want a note all_issuers for only the record without iss", text)
	}
}

// The status and the log warn if an issuer's keys are fetched over plain HTTP.
func TestStatusWarnsOfKeysWithoutTLS(t *testing.T) {
	t.Parallel()
	const name = "http://keycloak:8080/realms/shop" // nothing is fetched: the verifier does not run
	f := apitest.Start(t, func(c *apitest.Setup) { c.Tokens.Issuers = []token.Issuer{{Name: name, Discovery: true}} })
	notes := f.Post("Status", `{}`).Field("notes")
	if !strings.Contains(notes, "keys_without_tls") || !strings.Contains(f.Logs.String(), "without TLS") {
		t.Errorf("Status.Notes = %s, want keys_without_tls, and a warning in the log:\n%s", notes, f.Logs)
	}
}

// The status says where the journal is, how large, and why it refuses writes.
func TestStatusReportsJournalSizeAndFailure(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := apitest.Start(t, apitest.OnDisk(dir))
	status := func() *revokdv1.JournalStatus {
		t.Helper()
		res, err := f.Client().Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetJournal()
	}

	if j := status(); j.GetDir() != dir || j.GetBytes() == 0 || j.GetFiles() != 1 || j.GetError() != "" ||
		j.GetCut() != 0 {
		t.Errorf("Status.Journal = %v, want one non-empty file in %s, no error and nothing cut", j, dir)
	}

	if err := os.Remove(filepath.Join(dir, "LOCK")); err != nil { // one way to make the journal refuse writes
		t.Fatal(err)
	}
	_, _, err := f.Node.Write(t.Context(), []revocation.Request{{Match: revocation.Match{}}}, node.WriteOptions{})
	if !errors.Is(err, journal.ErrDisk) {
		t.Fatalf("Write without the lock file = %v, want %v", err, journal.ErrDisk)
	}
	if j := status(); !strings.Contains(j.GetError(), "lock file") {
		t.Errorf("Status.Journal = %v, want an error about the lock file", j)
	}
}

// The status announces the next eviction, and counts the record when that time has come.
func TestStatusReportsNextAndPastEvictions(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) { c.Node.SweepEvery = 10 * time.Millisecond })
	status := func() *revokdv1.StatusResponse {
		t.Helper()
		res, err := f.Client().Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg
	}

	if s := status().GetStore(); s.GetFilterBytes() == 0 || s.GetEvicted() != 0 || s.GetNextEviction() != nil {
		t.Errorf("Status.Store without records = %v, want a filter, and no past or next eviction", s)
	}

	// Store two records that expire an hour apart.
	expires := f.Clock.Now().Add(time.Minute).Truncate(time.Second)
	for id, at := range map[string]time.Time{"soon": expires, "later": expires.Add(time.Hour)} {
		body := fmt.Sprintf(`{"match":{"claims":{"jti":%q}},"expiresAt":%q}`, id, at.Format(time.RFC3339))
		if r := f.Post("Revoke", body); r.Code != "ok" {
			t.Fatalf("Revoke(%s) = %+v, want ok", body, r)
		}
	}
	// A record outlives its token by a safety margin (the slack), and is evicted in the second after that.
	due := expires.Add(revocation.DefaultSlack + time.Second)
	if s := status(); s.GetRecords() != 2 || !s.GetStore().GetNextEviction().AsTime().Equal(due) {
		t.Fatalf("Status has %d records and %v, want 2 and the next eviction at %v", s.GetRecords(), s.GetStore(), due)
	}

	// Once the first record is evicted, the status announces the second.
	f.Clock.Advance(due.Sub(f.Clock.Now()))
	apitest.Eventually(t, "the first record is evicted", func() bool {
		f.Clock.Advance(10 * time.Millisecond)
		return status().GetStore().GetEvicted() == 1
	})
	if s := status(); s.GetRecords() != 1 || !s.GetStore().GetNextEviction().AsTime().Equal(due.Add(time.Hour)) {
		t.Errorf("Status after the eviction has %d records and %v, want 1 and the next eviction at %v",
			s.GetRecords(), s.GetStore(), due.Add(time.Hour))
	}
}

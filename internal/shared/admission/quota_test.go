package admission

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// expiryBucket rounds a deadline up by at most 64 s or an eighth of the remaining time, keeps the order of deadlines,
// and yields few distinct values.
func TestExpiryBucketRoundsUp(t *testing.T) {
	const now = 1_800_000_000
	seen, before := map[uint32]bool{}, uint32(0)
	// Try remaining lifetimes of up to 401 days, in steps that grow by 0.1%.
	for left := uint32(0); left < 401*24*3600; left += 1 + left/1000 {
		deadline := now + left
		b := expiryBucket(deadline, now)
		maxRounding := max(minBucketSeconds, left/8+1)
		roundedUp := b >= deadline && b-deadline < maxRounding
		if !roundedUp || b < before {
			t.Fatalf("expiryBucket(now+%d) = %d, want slightly above %d and at least %d", left, b, deadline, before)
		}
		seen[b], before = true, b
	}
	// There are about 8 buckets for each doubling of the lifetime, and fewer than 20 doublings from 64 s to 401 days.
	if len(seen) > 160 {
		t.Errorf("401 days have %d buckets, want at most 160", len(seen))
	}

	// A deadline in the past and one near the end of uint32 must not wrap around.
	if b := expiryBucket(now-5, now); b < now-5 || b > now+minBucketSeconds {
		t.Errorf("expiryBucket(now-5) = %d, want %d to %d", b, now-5, now+minBucketSeconds)
	}
	if b := expiryBucket(^uint32(0)-1, now); b != ^uint32(0) {
		t.Errorf("expiryBucket(MaxUint32-1) = %d, want MaxUint32", b)
	}
}

// Each quota counts its records in an account. Once there are MaxAccounts of them, further quotas share a single
// account, until the records of others have expired.
func TestQuotasBeyondMaxAccountsShareOne(t *testing.T) {
	q := newQuotas()
	// chargeTo returns a charge to quota i, whose limit is one record, for a record that expires at the second until.
	chargeTo := func(i int, until uint32) []charge {
		return []charge{{revocation.Fingerprint{Hi: uint64(i + 1)}, until, QuotaError{Limit: 1}}}
	}

	// Fill all accounts with one record each, which is their limit. The records expire at second 100.
	for i := range MaxAccounts {
		if err := q.take(chargeTo(i, 100), 0, realWrite); err != nil {
			t.Fatalf("take(account %d) = %v, want nil", i, err)
		}
	}

	// Two further quotas, -10 and -11, land in the shared account, so the first uses up the limit of the second.
	if err := q.take(chargeTo(-10, 200), 0, realWrite); err != nil {
		t.Errorf("take(first account beyond the limit) = %v, want nil", err)
	}
	shared := chargeTo(-11, 200)
	if err := q.take(shared, 0, realWrite); !errors.Is(err, ErrQuota) {
		t.Errorf("take(second account beyond the limit) = %v, want ErrQuota", err)
	}
	if err := q.take(chargeTo(0, 100), 0, realWrite); !errors.Is(err, ErrQuota) {
		t.Errorf("take(account 0 again) = %v, want ErrQuota", err)
	}
	if len(q.accounts) != MaxAccounts+1 {
		t.Errorf("there are %d accounts, want %d with the shared one", len(q.accounts), MaxAccounts+1)
	}

	// At second 101 the first records no longer count, and a sweep frees their accounts.
	if err := q.take(chargeTo(0, 300), 101, realWrite); err != nil {
		t.Errorf("take(account 0) after its record has expired = %v, want nil", err)
	}
	q.sweep(101)
	if len(q.accounts) != 2 { // account 0 and the shared one
		t.Errorf("sweep left %d accounts, want 2", len(q.accounts))
	}
	if err := q.take(chargeTo(-11, 200), 101, realWrite); err != nil {
		t.Errorf("take(new account) after the sweep = %v, want nil", err)
	}
}

// journalWrites collects the keys and values that would be written to the journal. A nil value is a deletion.
type journalWrites []struct {
	key   string
	value []byte
}

func (m *journalWrites) put(key string, value []byte) {
	*m = append(*m, struct {
		key   string
		value []byte
	}{key, value})
}

// A writer that is limited to the issuer "i" has two quotas for the same claims: the node's quota per issuer, and that
// of its own grant. They are counted separately, so each record counts once in each.
func TestIssuerAndGrantHaveSeparateQuotas(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 2})
	iss := match(t, "iss=i")
	w := &Caller{Name: "w", Records: 2, Grants: []revocation.Match{iss}}
	// Charge two records, which expire at second 1. The current time is second 0.
	for range 2 {
		if err := g.quotas.take(g.quotaCharges(w, iss, []uint32{1}, tagIssuer, tagGrant), 0, realWrite); err != nil {
			t.Fatal(err)
		}
	}

	// Both are full now. The issuer's charge comes first in the list, and then the grant's.
	for i, grant := range []bool{false, true} {
		charges := g.quotaCharges(w, iss, []uint32{1}, tagIssuer, tagGrant)
		q, ok := errors.AsType[*QuotaError](g.quotas.take(charges[i:], 0, dryRun))
		if !ok || q.Grant != grant {
			t.Errorf("take(charges[%d:]) = %#v, want a QuotaError with Grant = %t", i, q, grant)
		}
	}
}

// A quota counter in the journal with a malformed key or value is an error.
func TestRestoreRefusesMalformedCounters(t *testing.T) {
	good := charge{account: revocation.Fingerprint{Hi: 1, Lo: 2}, until: 77}
	for _, bad := range []struct{ key, value string }{
		{QuotaKey, "\x01"},         // no account
		{QuotaKey + "00", "\x01"},  // account too short
		{good.key() + "x", "\x01"}, // expiry is not hex
		{good.key(), ""},           // no count
		{good.key(), "\x80"},       // truncated varint
		{good.key(), "\x01\x01"},   // bytes after the count
		{strings.Replace(good.key(), "/4d", "/1ffffffff", 1), "\x01"}, // expiry (77 = 0x4d) beyond 32 bits
	} {
		if err := newQuotas().restore(bad.key, []byte(bad.value)); err == nil {
			t.Errorf("restore(%q, %q) succeeded, want an error", bad.key, bad.value)
		}
	}
}

// A quota has a counter, or bucket, for each expiry time of its records. Such a counter is restored from the journal,
// saved when it changes, and deleted when it has expired or was refunded. A dry run leaves no counter behind, and
// deletions are made in limited batches.
func TestQuotaCountersAreSavedAndDeleted(t *testing.T) {
	good := charge{account: revocation.Fingerprint{Hi: 1, Lo: 2}, until: 77} // expires at second 77
	q := newQuotas()

	// Restore a counter of 5 records. Its value in the journal is a varint.
	if err := q.restore(good.key(), []byte{5}); err != nil || q.accounts[good.account].total != 5 ||
		q.accounts[good.account].buckets[77] != (bucketCount{n: 5, onDisk: true}) {
		t.Errorf("restore() = %v with account %+v, want 5 records in bucket 77", err, q.accounts[good.account])
	}

	// Two more charges to the restored 5 are saved in one write.
	good.quota.Limit = 10
	b := new(journalWrites)
	if err := q.take([]charge{good, good}, 0, realWrite); err != nil {
		t.Fatal(err)
	}
	q.save([]charge{good, good}, b.put)
	if len(*b) != 1 || !slices.Equal((*b)[0].value, []byte{7}) {
		t.Errorf("save wrote %+v, want one counter of 7", *b)
	}

	// An expired bucket is deleted, and not saved again.
	q.sweep(78)
	q.save([]charge{good}, b.put)
	q.deleteFromDisk(b.put)
	if len(*b) != 2 || (*b)[1].key != good.key() || (*b)[1].value != nil {
		t.Errorf("the writes after the expiry are %+v, want the former one and a deletion", *b)
	}

	// A refunded bucket is deleted too, but not while it is in use again.
	b = new(journalWrites)
	one := []charge{good}
	if err := errors.Join(q.take(one, 0, realWrite), q.take(one, 0, dryRun)); err != nil {
		t.Fatal(err)
	}
	q.save(one, b.put)
	q.refund(one)
	if err := q.take(one, 0, realWrite); err != nil {
		t.Fatal(err)
	}
	q.deleteFromDisk(b.put)
	if len(*b) != 1 {
		t.Errorf("the writes for a bucket that is in use again are %+v, want no deletion", *b)
	}
	q.refund(one)
	q.deleteFromDisk(b.put)
	if len(*b) != 2 || (*b)[1].value != nil || len(q.pendingDeletes) != 0 {
		t.Errorf("the writes after the refund are %+v with %d queued, want a save, a deletion and 0",
			*b, len(q.pendingDeletes))
	}

	// A dry run must not occupy an account that a real write may need.
	if err := q.take(one, 0, dryRun); err != nil || len(q.pendingDeletes) != 0 || len(q.accounts) != 0 {
		t.Errorf("take(dry run) = %v, leaving accounts %v and deletions %v; want nothing",
			err, q.accounts, q.pendingDeletes)
	}

	// One call deletes no more counters than fit in a batch.
	for i := range maxDeletesPerBatch + 1 {
		q.pendingDeletes = append(q.pendingDeletes, charge{account: good.account, until: uint32(i)})
	}
	b = new(journalWrites)
	q.deleteFromDisk(b.put)
	if len(*b) != maxDeletesPerBatch || len(q.pendingDeletes) != 1 {
		t.Errorf("deleteFromDisk deleted %d counters and left %d, want %d and 1",
			len(*b), len(q.pendingDeletes), maxDeletesPerBatch)
	}
}

// charged returns how many records count towards the gate's quotas, all together.
func charged(g *Gate) (n int) {
	for _, a := range g.quotas.accounts {
		n += a.total
	}
	return n
}

// A record counts once towards its issuer's quota, and once towards that of each distinct grant that covers it.
func TestWhichQuotasApply(t *testing.T) {
	grants := func(texts ...string) []revocation.Match { return limitedTo(t, texts...).Grants }
	const inTenant = "iss=i,org=a,jti=x"

	for _, c := range []struct {
		name          string
		issuerRecords int
		together      bool
		by            *Caller
		match         string
		want          int
	}{
		{"issuer", 9, false, &Caller{}, inTenant, 1},
		{"no iss", 9, false, &Caller{}, "jti=x", 0},
		{"no iss, and all issuers are one", 9, true, &Caller{}, "jti=x", 1},
		{"admin", 9, false, &Caller{Admin: true, Records: 9, Grants: grants("org=a")}, inTenant, 0},
		{"nil caller", 9, false, nil, inTenant, 0},
		{"grant", 0, false, &Caller{Records: 9, Grants: grants("org=a")}, inTenant, 1},
		{"issuer and grant", 9, false, &Caller{Records: 9, Grants: grants("org=a")}, inTenant, 2},
		{"grant without a quota", 9, false, &Caller{Grants: grants("org=a")}, inTenant, 1},
		{"one of two grants", 0, false, &Caller{Records: 9, Grants: grants("org=b", "org=a")}, inTenant, 1},
		{"repeated grant", 0, false, &Caller{Records: 9, Grants: grants("org=a", "org=a")}, inTenant, 1},
		{"wide grant first", 0, false, &Caller{Records: 9, Grants: grants("iss=i", "iss=i,org=a")}, inTenant, 2},
		{"wide grant last", 0, false, &Caller{Records: 9, Grants: grants("iss=i,org=a", "iss=i")}, inTenant, 2},
	} {
		g := testGate(t, Config{IssuerRecords: c.issuerRecords})
		setPolicy(t, g, revocation.Policy{Together: c.together})
		if err := write(t, g, c.by, revoke(t, c.match)); err != nil || charged(g) != c.want {
			t.Errorf("%s: Admit() = %v with %d charges, want nil with %d", c.name, err, charged(g), c.want)
		}
	}
}

// One issuer's full quota stops no other issuer.
func TestEachIssuerHasItsOwnQuota(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 1})
	w := &Caller{Name: "w"}
	for _, step := range []struct {
		match string
		want  error
	}{{"iss=i,jti=a", nil}, {"iss=i,jti=b", ErrQuota}, {"iss=j,jti=b", nil}} {
		if err := write(t, g, w, revoke(t, step.match)); !errors.Is(err, step.want) {
			t.Errorf("Admit(%s) = %v, want %v", step.match, err, step.want)
		}
	}
}

// A write that the quota of a grant refuses costs the issuer nothing.
func TestRefusedWriteIsChargedToNoQuota(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 9})
	w := limitedTo(t, "org=a")
	w.Records = 1
	if err := write(t, g, w, revoke(t, "iss=i,org=a,jti=a")); err != nil {
		t.Fatalf("Admit(the first record) = %v, want nil", err)
	}

	before := charged(g)
	if err := write(t, g, w, revoke(t, "iss=i,org=a,jti=b")); !errors.Is(err, ErrQuota) || charged(g) != before {
		t.Errorf("Admit(the second record) = %v with %d charges, want ErrQuota with %d", err, charged(g), before)
	}
}

// A retry passes a full quota, whether the record is in the table or earlier in the same call. To keep the record for
// longer costs as much as a new one.
func TestRepeatedRecordIsFreeUnlessItLastsLonger(t *testing.T) {
	for _, stored := range []bool{true, false} {
		g := testGate(t, Config{IssuerRecords: 1})
		w := &Caller{Name: "w"}
		ticket := g.Ticket(w, realWrite)
		admitFor := func(d time.Duration) error {
			r := revocation.Request{Match: match(t, "iss=i,jti=a"), ExpiresAt: noon.Add(d).UnixMilli()}
			if stored {
				return write(t, g, w, r)
			}
			plan, records := planAtNoon(t, g, r)
			return ticket.Admit(plan, records, noon.UnixMilli())
		}

		for _, step := range []struct {
			lasts time.Duration
			want  error
		}{{time.Hour, nil}, {time.Hour, nil}, {time.Minute, nil}, {2 * time.Hour, ErrQuota}} {
			if err := admitFor(step.lasts); !errors.Is(err, step.want) {
				t.Errorf("stored = %t: Admit(the same jti for %v) = %v, want %v", stored, step.lasts, err, step.want)
			}
		}
	}
}

// A record counts until the table evicts it, and is forgotten soon after.
func TestQuotaIsFreedWhenRecordsExpire(t *testing.T) {
	const life = 2 * time.Hour // an hour until the record expires, and an hour of slack
	g := testGate(t, Config{IssuerRecords: 1})
	g.cfg.Deadline = func(until uint32) uint32 { return until + 3600 }
	admitAt := func(now time.Time, jti string) error {
		r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		plan, records := planAtNoon(t, g, r)
		ticket := g.Ticket(&Caller{}, realWrite)
		return ticket.Admit(plan, records, now.UnixMilli())
	}

	if err := admitAt(noon, "a"); err != nil {
		t.Fatalf("Admit(a record for an hour) = %v, want nil", err)
	}
	if err := admitAt(noon.Add(life), "b"); !errors.Is(err, ErrQuota) {
		t.Errorf("Admit() in the record's last second = %v, want ErrQuota", err)
	}
	if err := admitAt(noon.Add(life+life/8), "b"); err != nil {
		t.Errorf("Admit() an eighth of the record's life after its end = %v, want nil", err)
	}
}

// Records that expire far ahead share a few counters, so that a quota needs little memory and disk.
func TestDistantExpiriesShareCounters(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 100})
	for hour := range 24 {
		r := revoke(t, fmt.Sprint("iss=i,jti=j", hour))
		r.ExpiresAt = noon.AddDate(0, 0, 100).Add(time.Duration(hour) * time.Hour).UnixMilli()
		if err := write(t, g, &Caller{}, r); err != nil {
			t.Fatalf("Admit(record %d) = %v, want nil", hour, err)
		}
	}

	for _, a := range g.quotas.accounts {
		if len(a.buckets) > 2 {
			t.Errorf("the records of one day, 100 days ahead, have %d counters, want at most 2", len(a.buckets))
		}
	}
}

// A record whose expiry needs no rounding still counts in its last second.
func TestSweepKeepsTheCurrentBucket(t *testing.T) {
	g := testGate(t, Config{})
	if err := g.quotas.take([]charge{{until: 128, quota: QuotaError{Limit: 1}}}, 0, realWrite); err != nil {
		t.Fatalf("take() = %v, want nil", err)
	}

	for i, want := range []int{1, 0} {
		now := uint32(128 + i)
		g.Sweep(now)
		if got := charged(g); got != want {
			t.Errorf("Sweep(%d) leaves %d records that expire at second 128, want %d", now, got, want)
		}
	}
}

// A restart resets no quota: what a ticket has saved counts in the next gate.
func TestQuotaSurvivesRestart(t *testing.T) {
	cfg, w := Config{IssuerRecords: 2}, &Caller{Name: "w"}
	g := testGate(t, cfg)
	plan, records := planAtNoon(t, g, revoke(t, "iss=i,jti=a"))
	ticket := g.Ticket(w, realWrite)
	if err := ticket.Admit(plan, records, noon.UnixMilli()); err != nil {
		t.Fatalf("Admit() = %v, want nil", err)
	}

	restarted := testGate(t, cfg)
	ticket.Save(func(key string, value []byte) {
		if err := restarted.Restore(key, value); err != nil {
			t.Errorf("Restore(%q, %q) = %v, want nil", key, value, err)
		}
	})
	for i, want := range []error{nil, ErrQuota} {
		if err := write(t, restarted, w, revoke(t, fmt.Sprint("iss=i,jti=new", i))); !errors.Is(err, want) {
			t.Errorf("Admit(record %d of 2) after the restart = %v, want %v", i+2, err, want)
		}
	}
}

// A cutoff and an exemption cost one record each, although their history is stored too. Each further list of exemptions
// costs one, and a Redis value costs each of its pieces, so that neither can pile up for free.
func TestWhatPartsCost(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 100})
	cutoff := func(before time.Duration, keeps ...string) revocation.Request {
		r := revocation.Request{Match: match(t, "iss=i,sub=a"), IssuedBefore: noon.Add(-before).UnixMilli()}
		for _, session := range keeps {
			r.Keep = append(r.Keep, match(t, "iss=i,sid="+session))
		}
		return r
	}
	withValue := revoke(t, "iss=i,jti=a")
	withValue.Attachment = &revocation.Attachment{Name: "key", Value: "twelve bytes"}

	for _, step := range []struct {
		name string
		r    revocation.Request
		want int
	}{
		{"a cutoff with two exemptions", cutoff(2*time.Second, "s1", "s2"), 3},
		{"a later cutoff with one of them", cutoff(time.Second, "s1"), 1},
		{"a later cutoff without exemptions", cutoff(0), 0},
		{"a deny with a value of two pieces and a head", withValue, 4},
	} {
		before := charged(g)
		err := write(t, g, &Caller{Name: "w"}, step.r)
		if got := charged(g) - before; err != nil || got != step.want {
			t.Errorf("Admit(%s) = %v and costs %d records, want nil and %d", step.name, err, got, step.want)
		}
	}
}

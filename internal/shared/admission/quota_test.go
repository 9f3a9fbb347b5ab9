package admission

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/revocation"
)

// A bucket is never before its deadline, at most an eighth of what is left behind it, or a minute, and later deadlines do not have earlier ones.
func TestBucket(t *testing.T) {
	const now = 1_800_000_000
	seen, before := map[uint32]bool{}, uint32(0)
	for left := uint32(0); left < 401*24*3600; left += 1 + left/1000 {
		deadline := now + left
		b := expiryBucket(deadline, now)
		if b < deadline || b-deadline >= max(minBucketSeconds, left/8+1) || b < before {
			t.Fatalf("%d s: %d after %d", left, b-now, before)
		}
		seen[b], before = true, b
	}
	if len(seen) > 160 {
		t.Errorf("%d buckets", len(seen))
	}
	if b := expiryBucket(now-5, now); b < now-5 || b > now+minBucketSeconds {
		t.Errorf("over already: %d", b)
	}
	if b := expiryBucket(^uint32(0)-1, now); b != ^uint32(0) {
		t.Errorf("at the end of time: %d", b)
	}
}

// So many quotas are told apart; beyond it they share one count, until some are over.
func TestManyQuotas(t *testing.T) {
	q := newQuotas()
	of := func(i int, until uint32) []charge {
		return []charge{{revocation.Fingerprint{Hi: uint64(i + 1)}, until, QuotaError{Limit: 1}}}
	}
	for i := range MaxAccounts {
		if err := q.take(of(i, 100), 0, false); err != nil {
			t.Fatal(i, err)
		}
	}
	if err := q.take(of(-10, 200), 0, false); err != nil {
		t.Errorf("the first beyond the limit: %v", err)
	}
	shared := of(-11, 200)
	if err := q.take(shared, 0, false); !errors.Is(err, ErrQuota) {
		t.Errorf("the second shares its count: %v", err)
	}
	if err := q.take(of(0, 100), 0, false); !errors.Is(err, ErrQuota) {
		t.Errorf("one of the first: %v", err)
	}
	if len(q.accounts) != MaxAccounts+1 {
		t.Errorf("%d accounts", len(q.accounts))
	}
	if err := q.take(of(0, 300), 101, false); err != nil { // a second after the last of the first
		t.Errorf("over, before anything was swept: %v", err)
	}
	q.sweep(101)
	if len(q.accounts) != 2 {
		t.Errorf("%d accounts are left", len(q.accounts))
	}
	if err := q.take(of(-11, 200), 101, false); err != nil {
		t.Errorf("there is room again: %v", err)
	}
}

// meta is what a batch brings to the disk.
type meta []struct {
	key   string
	value []byte
}

func (m *meta) put(key string, value []byte) {
	*m = append(*m, struct {
		key   string
		value []byte
	}{key, value})
}

// The quota of an issuer and that of a grant of this issuer are two: one record is one in each.
func TestQuotasAreTwo(t *testing.T) {
	g := testGate(t, Config{IssuerRecords: 2})
	iss := match(t, "iss=i")
	w := &Caller{Name: "w", Records: 2, Grants: []revocation.Match{iss}}
	for range 2 {
		if err := g.quotas.take(g.quotaCharges(w, iss, []uint32{1}, classIssuer, classGrant), 0, false); err != nil {
			t.Fatal(err)
		}
	}
	for i, grant := range []bool{false, true} {
		q, ok := errors.AsType[*QuotaError](g.quotas.take(g.quotaCharges(w, iss, []uint32{1}, classIssuer, classGrant)[i:], 0, true))
		if !ok || q.Grant != grant {
			t.Errorf("%+v", q)
		}
	}
}

// What is no count is not taken for one.
func TestQuotaOnDisk(t *testing.T) {
	good := charge{revocation.Fingerprint{Hi: 1, Lo: 2}, 77, QuotaError{}}
	for _, bad := range []struct{ key, value string }{
		{QuotaKey, "\x01"},
		{QuotaKey + "00", "\x01"},
		{good.key() + "x", "\x01"},
		{good.key(), ""},
		{good.key(), "\x80"},
		{good.key(), "\x01\x01"},
		{strings.Replace(good.key(), "/4d", "/1ffffffff", 1), "\x01"},
	} {
		if err := newQuotas().restore(bad.key, []byte(bad.value)); err == nil {
			t.Errorf("%q = %q", bad.key, bad.value)
		}
	}
	q := newQuotas()
	if err := q.restore(good.key(), []byte{5}); err != nil || q.accounts[good.account].total != 5 || q.accounts[good.account].buckets[77] != (bucketCount{5, true}) {
		t.Errorf("%v, %+v", err, q.accounts)
	}
	// One batch has a bucket once, and none that is over.
	good.quota.Limit = 10
	b := new(meta)
	if err := q.take([]charge{good, good}, 0, false); err != nil {
		t.Fatal(err)
	}
	q.save([]charge{good, good}, b.put)
	if len(*b) != 1 || !slices.Equal((*b)[0].value, []byte{7}) {
		t.Errorf("%+v", *b)
	}
	q.sweep(78)
	q.save([]charge{good}, b.put)
	q.forget(b.put)
	if len(*b) != 2 || (*b)[1].key != good.key() || (*b)[1].value != nil {
		t.Errorf("%+v", *b)
	}
	// What was given back leaves the disk too, unless it counts again; a rehearsal never comes there.
	b = new(meta)
	one := []charge{good}
	if err := errors.Join(q.take(one, 0, false), q.take(one, 0, true)); err != nil {
		t.Fatal(err)
	}
	q.save(one, b.put)
	q.refund(one)
	if err := q.take(one, 0, false); err != nil {
		t.Fatal(err)
	}
	q.forget(b.put)
	if len(*b) != 1 {
		t.Errorf("it counts again: %+v", *b)
	}
	q.refund(one)
	q.forget(b.put)
	if len(*b) != 2 || (*b)[1].value != nil || len(q.toDelete) != 0 {
		t.Errorf("%+v", *b)
	}
	if err := q.take(one, 0, true); err != nil || len(q.toDelete) != 0 || len(q.accounts) != 0 { // else rehearsals would take the places of those who write
		t.Errorf("a rehearsal leaves %+v, %v", q.accounts, err)
	}
	// So many at once.
	for i := range maxDeletesPerBatch + 1 {
		q.toDelete = append(q.toDelete, charge{account: good.account, until: uint32(i)})
	}
	b = new(meta)
	q.forget(b.put)
	if len(*b) != maxDeletesPerBatch || len(q.toDelete) != 1 {
		t.Errorf("%d at once, %d are left", len(*b), len(q.toDelete))
	}
}

package admission

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrQuota means that the number of live records has reached a quota. The [*QuotaError] says which. Nothing was
// written. Retry when some records have expired.
var ErrQuota = errors.New("quota of live records")

// QuotaError describes the quota that has refused a request. It matches [ErrQuota] and contains no values.
type QuotaError struct {
	Claims []string // the names of the claims that the quota applies to
	Grant  bool     // the quota is that of a grant, not that of an issuer
	Limit  int
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("%s: at most %d for one {%s}", ErrQuota, e.Limit, strings.Join(e.Claims, ","))
}

func (e *QuotaError) Unwrap() error { return ErrQuota }

// MaxAccounts is the number of quotas that are counted separately. Further ones share a counter until there is room.
const MaxAccounts = 1024

// minBucketSeconds is the finest granularity, in seconds, at which quotas group records by their expiry time.
const minBucketSeconds = 64

// quotas counts the records that writers have written on this node and that may still be live. Each quota has an
// account, which counts records in buckets by expiry time. Expiry times are rounded up, so no record stops counting too
// early, and an account has few buckets.
type quotas struct {
	mu             sync.Mutex
	accounts       map[revocation.Fingerprint]*account
	pendingDeletes []charge // expired buckets that Forget has yet to delete from disk
}

// account has the counters for one issuer or grant, which is known only by a keyed hash. Quotas beyond MaxAccounts
// share the account with the zero fingerprint.
type account struct {
	total   int                    // the sum over all buckets
	buckets map[uint32]bucketCount // by the Unix second at which they expire
}

// bucketCount is the number of records in one expiry bucket.
type bucketCount struct {
	n      int
	onDisk bool // whether the bucket may have been saved to disk
}

// charge says that one record counts towards one quota until the record expires.
type charge struct {
	account revocation.Fingerprint // identifies the quota's counters
	until   uint32                 // the record's expiry in Unix seconds, rounded up by expiryBucket
	quota   QuotaError             // the quota's limit, and the error to return if it is reached
}

func newQuotas() *quotas { return &quotas{accounts: make(map[revocation.Fingerprint]*account)} }

// expiryBucket rounds an expiry time up to a multiple of 64 s, or of a larger power of two that is at most an eighth of
// the remaining time. A later expiry never gets an earlier bucket.
func expiryBucket(deadline, now uint32) uint32 {
	width := uint32(minBucketSeconds)
	left := max(deadline, now) - now
	for width*2 <= left/8 {
		width *= 2
	}
	if up := (uint64(deadline) + uint64(width) - 1) / uint64(width) * uint64(width); up <= uint64(^uint32(0)) {
		return uint32(up)
	}
	return ^uint32(0)
}

// take applies all wanted charges or none. If a quota does not allow them, the error is a *QuotaError. If rehearsal (a
// dry run) is set, it only checks.
func (q *quotas) take(wanted []charge, now uint32, rehearsal bool) error {
	if len(wanted) == 0 {
		return nil
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range wanted {
		c := &wanted[i]
		a := q.accountFor(c)
		if a.total >= c.quota.Limit {
			q.dropExpiredBuckets(c.account, a, now)
		}
		if a.total >= c.quota.Limit {
			q.refundLocked(wanted[:i])
			return &c.quota
		}

		b := a.buckets[c.until]
		b.n++
		a.buckets[c.until] = b
		a.total++
	}
	if rehearsal {
		q.refundLocked(wanted)
	}
	return nil
}

// accountFor returns the account that c is charged to, and creates it if necessary. If there are MaxAccounts already,
// it redirects c to the overflow account that all further quotas share. q.mu must be held.
func (q *quotas) accountFor(c *charge) *account {
	if a := q.accounts[c.account]; a != nil {
		return a
	}
	if len(q.accounts) >= MaxAccounts {
		c.account = revocation.Fingerprint{}
		if a := q.accounts[c.account]; a != nil {
			return a
		}
	}
	a := &account{buckets: make(map[uint32]bucketCount)}
	q.accounts[c.account] = a
	return a
}

// refund undoes the charges of a write that has failed.
func (q *quotas) refund(charges []charge) {
	if len(charges) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.refundLocked(charges)
}

// refundLocked takes charges off their accounts. q.mu must be held.
func (q *quotas) refundLocked(charges []charge) {
	for _, c := range charges {
		a := q.accounts[c.account]
		if a == nil {
			continue
		}
		b, ok := a.buckets[c.until]
		if !ok {
			continue // the bucket has expired
		}

		a.total--
		b.n--
		if b.n > 0 {
			a.buckets[c.until] = b
			continue
		}
		q.dropBucket(c.account, a, c.until)
		if len(a.buckets) == 0 {
			delete(q.accounts, c.account) // a failed write must not occupy an account
		}
	}
}

// dropBucket deletes a bucket of account a, and queues its deletion from disk. It leaves a.total alone. q.mu must be
// held.
func (q *quotas) dropBucket(f revocation.Fingerprint, a *account, until uint32) {
	if a.buckets[until].onDisk {
		q.pendingDeletes = append(q.pendingDeletes, charge{account: f, until: until})
	}
	delete(a.buckets, until)
}

// Sweep stops counting expired records towards quotas. now is the current time of the node's expiry clock, in Unix
// seconds.
func (g *Gate) Sweep(now uint32) { g.quotas.sweep(now) }

func (q *quotas) sweep(now uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for f, a := range q.accounts {
		q.dropExpiredBuckets(f, a, now)
		if len(a.buckets) == 0 {
			delete(q.accounts, f)
		}
	}
}

// dropExpiredBuckets removes the expired buckets of account a. q.mu must be held.
func (q *quotas) dropExpiredBuckets(f revocation.Fingerprint, a *account, now uint32) {
	for until, b := range a.buckets {
		if until < now {
			a.total -= b.n
			q.dropBucket(f, a, until)
		}
	}
}

// QuotaKey begins the journal keys of quota counters: quota/ACCOUNT/UNTIL, with the account's hash and expiry in hex.
const QuotaKey = "quota/"

// Save calls put with the key and new value of each quota counter that the ticket has changed. The caller must write
// them atomically with the records. After a crash a counter is then never too low, though it may include records that
// were not written.
func (t *Ticket) Save(put func(key string, value []byte)) {
	if len(t.charges) > 0 {
		t.gate.quotas.save(t.charges, put)
	}
}

func (q *quotas) save(charges []charge, put func(key string, value []byte)) {
	q.mu.Lock()
	defer q.mu.Unlock()

	done := make(map[string]bool)
	for _, c := range charges {
		a := q.accounts[c.account]
		key := c.key()
		if a == nil || done[key] {
			continue
		}
		if held, ok := a.buckets[c.until]; ok { // otherwise it has expired
			held.onDisk = true
			a.buckets[c.until] = held
			put(key, binary.AppendUvarint(nil, uint64(held.n)))
			done[key] = true
		}
	}
}

// maxDeletesPerBatch limits the quota counters that one call of Forget deletes, so that the deletions fit in a journal
// batch.
const maxDeletesPerBatch = 10_000

// Forget deletes expired quota counters from disk by calling put with a nil value. If a deletion fails, the counter
// stays on disk until the next start.
func (g *Gate) Forget(put func(key string, value []byte)) { g.quotas.deleteFromDisk(put) }

func (q *quotas) deleteFromDisk(put func(key string, value []byte)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	later := q.pendingDeletes[min(len(q.pendingDeletes), maxDeletesPerBatch):]
	for _, c := range q.pendingDeletes[:len(q.pendingDeletes)-len(later)] {
		if a := q.accounts[c.account]; a != nil {
			// If the bucket was created again after it was queued, its key may hold a live counter. Postpone the
			// deletion.
			if _, again := a.buckets[c.until]; again {
				later = append(later, c)
				continue
			}
		}
		put(c.key(), nil)
	}
	q.pendingDeletes = slices.Clone(later)
}

func (c *charge) key() string {
	return fmt.Sprintf("%s%016x%016x/%x", QuotaKey, c.account.Hi, c.account.Lo, c.until)
}

// Restore loads a quota counter that [Ticket.Save] has written.
func (g *Gate) Restore(key string, value []byte) error { return g.quotas.restore(key, value) }

func (q *quotas) restore(key string, value []byte) error {
	id, until, _ := strings.Cut(strings.TrimPrefix(key, QuotaKey), "/")
	f, err := hex.DecodeString(id)
	second, timeErr := strconv.ParseUint(until, 16, 32)
	n, size := binary.Uvarint(value)
	if err != nil || timeErr != nil || len(f) != 16 || size <= 0 || size != len(value) || n > 1<<40 {
		return errors.New("the journal has a malformed quota")
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	of := revocation.Fingerprint{Hi: binary.BigEndian.Uint64(f), Lo: binary.BigEndian.Uint64(f[8:])}
	a := q.accounts[of] // MaxAccounts is not enforced here, so that each saved account is restored as it was
	if a == nil {
		a = &account{buckets: make(map[uint32]bucketCount)}
		q.accounts[of] = a
	}
	a.buckets[uint32(second)] = bucketCount{int(n), true}
	a.total += int(n)
	return nil
}

// One of these tags is hashed into the id of each quota account, so that an issuer and a grant with the same claims get
// different accounts. Their meaning as classes is irrelevant. The ids are stored on disk, so the values must not
// change.
const (
	tagIssuer = revocation.ClassDeny
	tagGrant  = revocation.ClassBlock
)

// chargeQuotas charges the records of a plan to the caller's quotas, and returns the charges. A dry run charges
// nothing. A record that the table already holds up to the same expiry bucket costs nothing.
func (t *Ticket) chargeQuotas(plan *revocation.Plan, records []revocation.Record, now int64) ([]charge, error) {
	g := t.gate
	if !t.caller.isLimited() || g.cfg.IssuerRecords == 0 && t.caller.Records == 0 {
		return nil, nil
	}

	// Collect the expiry bucket of each record that has to be charged.
	var until []uint32
	// Some records only store the history of another record. They are free if the write is charged for anything else,
	// and otherwise count as one record together. The variable part holds their latest expiry bucket.
	var part uint32
	for i, r := range records {
		paid := t.chargedUntil[r.Fingerprint]
		if held, _, _ := g.cfg.Table.Covering(plan.Revocations[i], r, now); held.Class != 0 {
			paid = max(paid, g.expiryBucketOf(&held, now))
		}
		in := g.expiryBucketOf(&r, now)
		rev := &plan.Revocations[i]
		switch {
		case paid >= in, rev.Incidental():
		case rev.IsPart() && !rev.HoldsValue():
			part = max(part, in)
		default:
			until = append(until, in)
		}
	}
	if len(until) == 0 && part != 0 {
		until = append(until, part)
	}

	charges := g.quotaCharges(t.caller, plan.Main().Match, until, tagIssuer, tagGrant)
	if err := g.quotas.take(charges, uint32(now/1000), t.dryRun); err != nil || t.dryRun {
		return nil, err
	}
	return charges, nil
}

// recordCharges adds charges to the ticket, and enters the records in t.chargedUntil. If the same call writes one of
// these records again, it is then not charged twice, although the table may not have it yet.
func (t *Ticket) recordCharges(charges []charge, records []revocation.Record, now int64) {
	if len(charges) == 0 {
		return
	}
	t.charges = append(t.charges, charges...)
	if t.chargedUntil == nil {
		t.chargedUntil = make(map[revocation.Fingerprint]uint32)
	}
	for i := range records {
		f := records[i].Fingerprint
		t.chargedUntil[f] = max(t.chargedUntil[f], t.gate.expiryBucketOf(&records[i], now))
	}
}

func (g *Gate) expiryBucketOf(r *revocation.Record, now int64) uint32 {
	return expiryBucket(g.cfg.Deadline(r.RetainUntil()), uint32(now/1000))
}

// quotaCharges returns one charge for each expiry time in until and each quota that applies to m. ofIssuer and ofGrant
// are hashed into the account ids, so that revocations and refresh token rotations are counted separately.
func (g *Gate) quotaCharges(
	by *Caller, m revocation.Match, until []uint32, ofIssuer, ofGrant revocation.Class,
) (list []charge) {
	quota := func(what revocation.Match, class revocation.Class, limit int) {
		// The account id hashes the claims with the cluster's original key, so it survives key rotation. The class
		// tells an issuer's quota from that of a grant with the same claims.
		names := what.Names()
		account := g.cfg.Key.Record(revocation.Revocation{
			Match: what, Shape: revocation.Shape{Names: names}, Class: class,
		}).Fingerprint
		for _, u := range until {
			list = append(list, charge{account, u, QuotaError{names, class == ofGrant, limit}})
		}
	}

	iss, ok := m.Get("iss")
	if !ok && g.cfg.Table.Policy().Together { // all tokens belong to one issuer
		iss = revocation.String("")
		ok = true
	}
	if ok && g.cfg.IssuerRecords > 0 {
		if issuer, err := revocation.NewMatch(map[string]revocation.Value{"iss": iss}); err == nil {
			quota(issuer, ofIssuer, g.cfg.IssuerRecords)
		}
	}

	for i, grant := range by.Grants {
		twice := slices.ContainsFunc(by.Grants[:i], func(o revocation.Match) bool {
			return o.Contains(grant) && grant.Contains(o)
		})
		if by.Records > 0 && m.Contains(grant) && !twice {
			quota(grant, ofGrant, by.Records)
		}
	}
	return list
}

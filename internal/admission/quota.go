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

	"github.com/revokd/revokd/revocation"
)

// ErrQuota: the number of live records has reached a quota. The [*QuotaError] says which. Nothing was written. Retry when some records have expired.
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

// leastBucket is the width in seconds of the buckets for near deadlines.
const leastBucket = 64

// quotas counts the records that writers have written on this node and that may still be live. Each quota has an account. A record is in one bucket of each
// account that applies to it, according to its deadline, which is rounded up. So no record stops counting too early, and an account has few
// buckets.
type quotas struct {
	mu       sync.Mutex
	accounts map[revocation.Fingerprint]*account
	gone     []charge // expired buckets that are still on disk
}

// account has the counters for one issuer or grant, which is known only by a keyed hash. The account of the zero fingerprint is shared by quotas without
// their own.
type account struct {
	total   int
	buckets map[uint32]counted // by the second at which they expire
}

type counted struct {
	n      int
	onDisk bool // whether it may be on disk
}

// charge is one record in one account.
type charge struct {
	account revocation.Fingerprint
	until   uint32
	quota   QuotaError
}

func newQuotas() *quotas { return &quotas{accounts: make(map[revocation.Fingerprint]*account)} }

// bucket rounds a deadline up to a minute, or by at most an eighth of the remaining time. A later deadline never gets an earlier bucket.
func bucket(deadline, now uint32) uint32 {
	width := uint32(leastBucket)
	for left := max(deadline, now) - now; width*2 <= left/8; {
		width *= 2
	}
	if up := (uint64(deadline) + uint64(width) - 1) / uint64(width) * uint64(width); up <= uint64(^uint32(0)) {
		return uint32(up)
	}
	return ^uint32(0)
}

// take makes all wanted charges or none. If a quota does not allow them, the error is a *QuotaError. A rehearsal only checks.
func (q *quotas) take(wanted []charge, now uint32, rehearsal bool) error {
	if len(wanted) == 0 {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range wanted {
		c := &wanted[i]
		a := q.at(c)
		if a.total >= c.quota.Limit {
			q.expire(c.account, a, now)
		}
		if a.total >= c.quota.Limit {
			q.undo(wanted[:i])
			return &c.quota
		}
		b := a.buckets[c.until]
		b.n++
		a.buckets[c.until] = b
		a.total++
	}
	if rehearsal {
		q.undo(wanted)
	}
	return nil
}

// at returns the account of a charge. If there is no room for a new account, it changes the charge to the shared one.
func (q *quotas) at(c *charge) *account {
	if a := q.accounts[c.account]; a != nil {
		return a
	}
	if len(q.accounts) >= MaxAccounts {
		c.account = revocation.Fingerprint{}
		if a := q.accounts[c.account]; a != nil {
			return a
		}
	}
	a := &account{buckets: make(map[uint32]counted)}
	q.accounts[c.account] = a
	return a
}

// giveBack undoes the charges of a write that has failed.
func (q *quotas) giveBack(charges []charge) {
	if len(charges) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.undo(charges)
}

func (q *quotas) undo(charges []charge) {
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
		if b.n--; b.n > 0 {
			a.buckets[c.until] = b
			continue
		}
		if q.drop(c.account, a, c.until); len(a.buckets) == 0 {
			delete(q.accounts, c.account) // a failed write must not occupy an account
		}
	}
}

func (q *quotas) drop(f revocation.Fingerprint, a *account, until uint32) {
	if a.buckets[until].onDisk {
		q.gone = append(q.gone, charge{account: f, until: until})
	}
	delete(a.buckets, until)
}

// Sweep removes expired buckets. now is guarded time in seconds.
func (g *Gate) Sweep(now uint32) { g.quotas.sweep(now) }

func (q *quotas) sweep(now uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for f, a := range q.accounts {
		if q.expire(f, a, now); len(a.buckets) == 0 {
			delete(q.accounts, f)
		}
	}
}

func (q *quotas) expire(f revocation.Fingerprint, a *account, now uint32) {
	for until, b := range a.buckets {
		if until < now {
			a.total -= b.n
			q.drop(f, a, until)
		}
	}
}

// QuotaKey is the prefix of the keys of buckets on disk: quota/ACCOUNT/UNTIL, both in hex.
const QuotaKey = "quota/"

// Save calls put with the new value of each bucket that the ticket has changed. They must be written together with the records. Then a bucket is never too
// low after a crash, but it may include records that were not written.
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
		a, key := q.accounts[c.account], c.key()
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

// maxForgotten is the number of buckets that are removed from disk at once. They must fit into a batch.
const maxForgotten = 10_000

// Forget calls put without a value for expired buckets that are still on disk. If the removal of a bucket fails, the bucket stays until the next start.
func (g *Gate) Forget(put func(key string, value []byte)) { g.quotas.forget(put) }

func (q *quotas) forget(put func(key string, value []byte)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	later := q.gone[min(len(q.gone), maxForgotten):]
	for _, c := range q.gone[:len(q.gone)-len(later)] {
		if a := q.accounts[c.account]; a != nil {
			if _, again := a.buckets[c.until]; again { // it is in use again, and may be on disk again
				later = append(later, c)
				continue
			}
		}
		put(c.key(), nil)
	}
	q.gone = slices.Clone(later)
}

func (c *charge) key() string {
	return fmt.Sprintf("%s%016x%016x/%x", QuotaKey, c.account.Hi, c.account.Lo, c.until)
}

// Restore loads a bucket from disk.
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
	a := q.accounts[of] // without the limit on accounts, because they were counted separately before
	if a == nil {
		a = &account{buckets: make(map[uint32]counted)}
		q.accounts[of] = a
	}
	a.buckets[uint32(second)] = counted{int(n), true}
	a.total += int(n)
	return nil
}

// Classes for the hashes of accounts. They are part of the format on disk.
const (
	classIssuer = revocation.ClassDeny
	classGrant  = revocation.ClassBlock
)

// charge reserves places for the records of a plan in the quotas of the caller, and returns them. A rehearsal reserves nothing. A record that the table already holds up
// to the same bucket costs nothing.
func (t *Ticket) charge(plan *revocation.Plan, records []revocation.Record, now int64) ([]charge, error) {
	g := t.gate
	if !t.by.bound() || g.cfg.IssuerRecords == 0 && t.by.Records == 0 {
		return nil, nil
	}
	var until []uint32
	var part uint32 // parts come free with a record, and count once without one
	for i, r := range records {
		paid := t.paid[r.Fingerprint]
		if held, _, _ := g.cfg.Table.Covering(plan.Revocations[i], r, now); held.Class != 0 {
			paid = max(paid, g.bucketOf(&held, now))
		}
		switch in, rev := g.bucketOf(&r, now), &plan.Revocations[i]; {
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
	charges := g.charges(t.by, plan.Main().Match, until, classIssuer, classGrant)
	if err := g.quotas.take(charges, uint32(now/1000), t.rehearsal); err != nil || t.rehearsal {
		return nil, err
	}
	return charges, nil
}

// keep remembers the charges for records. The same records later in this call cost nothing, although the table may not have them yet.
func (t *Ticket) keep(charges []charge, records []revocation.Record, now int64) {
	if len(charges) == 0 {
		return
	}
	t.charges = append(t.charges, charges...)
	if t.paid == nil {
		t.paid = make(map[revocation.Fingerprint]uint32)
	}
	for i := range records {
		f := records[i].Fingerprint
		t.paid[f] = max(t.paid[f], t.gate.bucketOf(&records[i], now))
	}
}

func (g *Gate) bucketOf(r *revocation.Record, now int64) uint32 {
	return bucket(g.cfg.Deadline(r.RetainUntil()), uint32(now/1000))
}

// charges returns the charges for records of a match that are kept up to these buckets. The classes choose the accounts.
func (g *Gate) charges(by *Caller, m revocation.Match, until []uint32, ofIssuer, ofGrant revocation.Class) (list []charge) {
	quota := func(what revocation.Match, class revocation.Class, limit int) {
		// The account is a hash of names and values with the first key of the cluster, whichever key the records use. The class distinguishes an issuer from a
		// grant for that issuer.
		names := what.Names()
		account := g.cfg.Key.Record(revocation.Revocation{Match: what, Shape: revocation.Shape{Names: names}, Class: class}).Fingerprint
		for _, u := range until {
			list = append(list, charge{account, u, QuotaError{names, class == ofGrant, limit}})
		}
	}
	iss, ok := m.Get("iss")
	if !ok && g.cfg.Table.Policy().Together { // all tokens belong to one issuer
		iss, ok = revocation.String(""), true
	}
	if ok && g.cfg.IssuerRecords > 0 {
		if issuer, err := revocation.NewMatch(map[string]revocation.Value{"iss": iss}); err == nil {
			quota(issuer, ofIssuer, g.cfg.IssuerRecords)
		}
	}
	for i, grant := range by.Grants {
		twice := slices.ContainsFunc(by.Grants[:i], func(o revocation.Match) bool { return o.Contains(grant) && grant.Contains(o) })
		if by.Records > 0 && m.Contains(grant) && !twice {
			quota(grant, ofGrant, by.Records)
		}
	}
	return list
}

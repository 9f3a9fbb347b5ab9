package democmd

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/textfile"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	loadTTL          = 10 * time.Second // the loaded revocations expire this long after the load starts
	timedLookupCount = 100_000          // number of checks that are timed, each with another token
	emptyTableBytes  = 4 << 20          // memory that an emptied table may still hold: two mappings of 2 MiB
)

// tableUsage is the number of revocations that a node holds, and the memory that they take.
type tableUsage struct{ entries, bytes int64 }

func (u tableUsage) String() string {
	return fmt.Sprintf("%s entries in %s", formatCount(u.entries), textfile.FormatSize(u.bytes))
}

func tokenID(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }

// claimsOf returns the claims of the demo's token number i. [demo.revokeAll] revokes the numbers 0 to d.recordCount-1.
func claimsOf(i int, now time.Time) (*revocation.Claims, error) {
	const payload = `{"iss":%q,"sub":"user-%d","jti":%q,"iat":%d,"exp":%d}`
	return revocation.ParseClaims(fmt.Appendf(nil, payload, devissuer.Name, i, tokenID(i), now.Unix(), now.Unix()+900))
}

// revokeAll revokes the tokens numbered 0 to d.recordCount-1. After a timeout it resumes at the first unacknowledged
// token.
func (d *demo) revokeAll(ctx context.Context, expires time.Time) error {
	var done int64
	items := func(yield func(client.Item) bool) {
		for i := int(done); i < d.recordCount; i++ {
			match := client.Match{"iss": devissuer.Name, "jti": tokenID(i)}
			if !yield(client.Item{Match: match, ExpiresAt: expires}) {
				return
			}
		}
	}

	bar := cmdutil.NewMeter(d.progress, int64(d.recordCount), 0, time.Now())
	bar.Unit = "revocation"
	bar.TerminalOnly = d.recordCount < 1_000_000 // a short load logs no progress
	defer bar.Clear()

	return retryWrite(ctx, func() error {
		bulk, err := d.client.RevokeAll(ctx, items, func(b client.Bulk) {
			bar.Update(done+b.Acknowledged, done+b.Acknowledged, time.Now())
		})
		done += bulk.Acknowledged
		if lost := bulk.Refused + bulk.AlreadyExpired; lost > 0 {
			return fmt.Errorf("%d revocations were not stored: %v", lost, bulk.Refusals)
		}
		return err
	})
}

// loadRevocations is the step that revokes d.recordCount tokens, and reports memory use and lookup latency.
func (d *demo) loadRevocations(ctx context.Context) error {
	// On a slow machine the load takes longer than the TTL, so stop expiry until the entries are counted and timed.
	began := time.Now()
	d.clock.Hold(began)
	defer d.clock.Release()

	s, err := d.nodes[0].status(ctx)
	if err != nil {
		return err
	}
	want := s.GetRecords() + int64(d.recordCount)
	if err := d.revokeAll(ctx, began.Add(loadTTL)); err != nil {
		return err
	}
	took := time.Since(began)

	// The writes have not waited for node 1 if it has lost its lease under the load.
	err = poll(ctx, "node 1 to hold all entries", 20*time.Millisecond, waitTimeout, func() (bool, error) {
		s, err = d.nodes[0].status(ctx)
		return s.GetRecords() >= want, err
	})
	if err != nil {
		return err
	}

	d.peakUsage = tableUsage{s.GetRecords(), s.GetMemoryBytes()}
	d.printResult("fsynced on a quorum in %.1f s; the demo holds back expiry until step 8", took.Seconds())
	d.printResult("node 1 holds %s: %d bytes per entry", d.peakUsage, d.peakUsage.bytes/d.peakUsage.entries)

	times, err := d.timeLookups(ctx)
	if err != nil {
		return err
	}
	d.printResult("lookup latency in the client: p50 %d ns, p99 %d ns, timer included",
		times[len(times)/2].Nanoseconds(), times[len(times)*99/100].Nanoseconds())
	d.printResult("the Bloom filter (%s) alone answers %.2f%% of lookups for absent keys",
		textfile.FormatSize(s.GetStore().GetFilterBytes()), 100*(1-s.GetStore().GetFilterFalsePositiveRate()))
	return nil
}

// timeLookups checks tokens that are not revoked, and returns the sorted latencies.
func (d *demo) timeLookups(ctx context.Context) ([]time.Duration, error) {
	last, err := claimsOf(d.recordCount-1, time.Now())
	if err != nil {
		return nil, err
	}
	if d.client.Check(last).Status != revocation.Revoked {
		return nil, errors.New("the client does not reject the last token that was loaded")
	}

	runtime.GC() // so that the garbage of the load is not collected during the measurement
	times := make([]time.Duration, timedLookupCount)
	began := time.Now()
	for i := range times {
		claims, err := claimsOf(d.recordCount+i, began)
		if err != nil {
			return nil, err
		}
		// If the machine has paused, the client is stale and answers Unknown until it hears from its node. Repeat the
		// check in that case, so that only Active answers are timed.
		err = awaitVerdict(ctx, "the client", verdictActive, func() (pb.Verdict, error) {
			start := d.elapsed()
			verdict := d.client.Check(claims)
			times[i] = d.elapsed() - start
			return verdictByStatus[verdict.Status], nil
		})
		if err != nil {
			return nil, err
		}
	}

	slices.Sort(times)
	return times, nil
}

// awaitEviction is the step that waits until node 1 has evicted the loaded entries and freed their memory.
func (d *demo) awaitEviction(ctx context.Context) error {
	d.printResult("TTL %.0f s plus a safety margin of %.0f s (real nodes: %.0f minutes)",
		loadTTL.Seconds(), expiryMargin.Seconds(), revocation.DefaultSlack.Minutes())
	line := cmdutil.NewMeter(d.progress, 0, 0, time.Now())
	var now tableUsage
	var evicted int64

	// Wait for both the entry count and the memory use to drop. Memory follows a few eviction sweeps later, because it
	// is unmapped only when no lookup can be reading it.
	err := poll(ctx, "the evictions", 100*time.Millisecond, loadTTL+waitTimeout, func() (bool, error) {
		s, err := d.nodes[0].status(ctx)
		now = tableUsage{s.GetRecords(), s.GetMemoryBytes()}
		evicted = int64(s.GetStore().GetEvicted())
		wait := max(0, time.Until(s.GetStore().GetNextEviction().AsTime())).Round(time.Second)
		if evicted == 0 {
			line.Show(fmt.Sprintf("   node 1 holds %s, next eviction in %s", now, wait), time.Now())
		} else {
			line.Show(fmt.Sprintf("   node 1 holds %s", now), time.Now())
		}
		gone := min(evicted, d.peakUsage.entries-now.entries) // during a sweep the two counts can differ
		return gone >= int64(d.recordCount) && now.bytes <= max(d.peakUsage.bytes/2, emptyTableBytes), err
	})

	line.Clear()
	if err != nil {
		return fmt.Errorf("%w; node 1 holds %s", err, now)
	}
	d.printResult("node 1 has evicted %s by itself, and holds %s", formatCount(evicted), now)
	return nil
}

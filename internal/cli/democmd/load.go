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
	"github.com/revokd/revokd/revocation"
)

const (
	lookups    = 100_000 // different tokens that are timed, once each
	emptyBytes = 4 << 20 // a table keeps up to two mappings of 2 MiB when its entries are gone
)

// usage is what a node's table holds.
type usage struct{ entries, bytes int64 }

func (u usage) String() string {
	return fmt.Sprintf("%s entries in %s", grouped(u.entries), cmdutil.SizeText(u.bytes))
}

func tokenID(i int) string { return fmt.Sprintf("00000000-0000-4000-8000-%012d", i) }

// claimsOf returns the claims of token number i. The load revokes the tokens below d.records.
func claimsOf(i int, now time.Time) (*revocation.Claims, error) {
	const payload = `{"iss":%q,"sub":"user-%d","jti":%q,"iat":%d,"exp":%d}`
	return revocation.ParseClaims(fmt.Appendf(nil, payload, devissuer.Name, i, tokenID(i), now.Unix(), now.Unix()+900))
}

func (d *demo) load(ctx context.Context) error {
	// The TTL has to outlast the load and the measurement: two cores load about 100,000 entries a second.
	d.ttl = max(10*time.Second, time.Duration(d.records)*25*time.Microsecond).Round(time.Second)
	items := func(yield func(client.Item) bool) {
		for i := range d.records {
			match := client.Match{"iss": devissuer.Name, "jti": tokenID(i)}
			if !yield(client.Item{Match: match, ExpiresAt: time.Now().Add(d.ttl)}) {
				return
			}
		}
	}
	began := time.Now()
	bar := cmdutil.NewMeter(d.progress, int64(d.records), 0, began)
	bar.Unit, bar.TerminalOnly = "revocation", d.records < 1_000_000 // a load of seconds needs no lines in a log
	bulk, err := d.client.RevokeAll(ctx, items, func(b client.Bulk) {
		bar.Update(b.Acknowledged, b.Acknowledged, time.Now())
	})
	bar.Clear()
	if err != nil {
		return err
	}
	if bulk.Revoked != int64(d.records) {
		return fmt.Errorf("only %d revocations were stored: %v", bulk.Revoked, bulk.Refusals)
	}
	took := time.Since(began)

	s, err := d.nodes[0].status(ctx)
	if err != nil {
		return err
	}
	d.peak = usage{s.GetRecords(), s.GetMemoryBytes()}
	d.report("fsynced on a quorum in %.1f s", took.Seconds())
	d.report("node 1 holds %s: %d bytes per entry", d.peak, d.peak.bytes/d.peak.entries)
	times, err := d.timeLookups()
	if err != nil {
		return err
	}
	d.report("lookup latency in the client: p50 %d ns, p99 %d ns, timer included",
		times[len(times)/2].Nanoseconds(), times[len(times)*99/100].Nanoseconds())
	d.report("the Bloom filter (%s) alone answers %.2f%% of lookups for absent keys",
		cmdutil.SizeText(s.GetStore().GetFilterBytes()), 100*(1-s.GetStore().GetFilterFalsePositiveRate()))
	return nil
}

// timeLookups returns the sorted latencies of checks of good tokens.
func (d *demo) timeLookups() ([]time.Duration, error) {
	last, err := claimsOf(d.records-1, time.Now())
	if err != nil {
		return nil, err
	}
	if d.client.Check(last).Status != revocation.Revoked {
		return nil, errors.New("the client does not reject the last token that was loaded")
	}
	runtime.GC() // so that the garbage of the load is not collected during the measurement
	times := make([]time.Duration, lookups)
	began := time.Now()
	for i := range times {
		claims, err := claimsOf(d.records+i, began)
		if err != nil {
			return nil, err
		}
		start := time.Since(began) // reads only the monotonic clock
		verdict := d.client.Check(claims)
		times[i] = time.Since(began) - start
		if verdict.Status != revocation.Active {
			return nil, fmt.Errorf("the client calls a good token %v", verdict.Status)
		}
	}
	slices.Sort(times)
	return times, nil
}

func (d *demo) evict(ctx context.Context) error {
	d.report("TTL %.0f s plus a safety margin of %.0f s (real nodes: %.0f minutes)",
		d.ttl.Seconds(), margin.Seconds(), revocation.DefaultSlack.Minutes())
	line := cmdutil.NewMeter(d.progress, 0, 0, time.Now())
	var now usage
	var evicted int64
	// The memory falls some sweeps after the count: it is unmapped only when no lookup can still be reading it.
	err := poll(ctx, "the evictions", 100*time.Millisecond, d.ttl+patience, func() (bool, error) {
		s, err := d.nodes[0].status(ctx)
		now, evicted = usage{s.GetRecords(), s.GetMemoryBytes()}, int64(s.GetStore().GetEvicted())
		wait := max(0, time.Until(s.GetStore().GetNextEviction().AsTime())).Round(time.Second)
		if evicted == 0 {
			line.Show(fmt.Sprintf("   node 1 holds %s, next eviction in %s", now, wait), time.Now())
		} else {
			line.Show(fmt.Sprintf("   node 1 holds %s", now), time.Now())
		}
		return evicted >= int64(d.records) && now.bytes <= max(d.peak.bytes/2, emptyBytes), err
	})
	line.Clear()
	if err != nil {
		return fmt.Errorf("%w; node 1 holds %s", err, now)
	}
	d.report("node 1 has evicted %s by itself, and holds %s", grouped(evicted), now)
	return nil
}

package provider

import (
	"context"
	"fmt"
	"maps"
	"time"
)

// Limits of reading events.
const (
	firstPageSize = 20 // events in the first page of a poll; most polls need no more
	laterPageSize = 200
	// pageOverlap is how many events consecutive pages share. Events of the same millisecond may be ordered differently
	// from call to call.
	pageOverlap = 10
	// maxEventDelay is how long after its timestamp an event may still appear, because of a slow transaction or server.
	maxEventDelay = time.Minute
)

// feed reads one of Keycloak's two lists of events, which are sorted newest first and have no cursor. The exported
// fields are saved across restarts. They serve only to detect lost events: after a start, the whole backlog is read.
type feed struct {
	Read      int64 `json:"read"`      // when the list was last read, in Unix milliseconds
	Newest    int64 `json:"newest"`    // the time of the newest event at that read; 0 if the list was empty
	Retention int64 `json:"retention"` // how many milliseconds Keycloak keeps an event; 0 if unknown or unlimited

	lastPollOK bool             // the last poll of this process has succeeded
	since      int64            // events before this time, on Keycloak's clock, need not be read again
	seen       map[string]int64 // maps the key of each recently returned event to its time
	// An ordinary read stops at a page that ends in a known event. A deep read pages all the way back to since, to find
	// events that Keycloak saved late. deepReadAt is the time of the last deep read, and deepReadNewest that of its
	// newest event.
	deepReadAt, deepReadNewest int64
}

// read returns the events that it has not returned before, newest first, back to the time oldest. query is the URL
// path, and must end in ? or &. lost is true if Keycloak may have deleted events that were never read.
func (f *feed) read(
	ctx context.Context, api *adminAPI, query string, oldest, now int64,
) (events []*realmEvent, lost bool, err error) {
	resumed := !f.lastPollOK || now-f.Read > maxEventDelay.Milliseconds()
	f.since = max(f.since, oldest)
	deep := eventDelayPassed(f.deepReadAt, now)
	found := map[string]int64{}

	// Page backwards in time, until the list ends or the rest of it is known.
	var newest, last int64 // the times of the first and the last event that were looked at
	atEnd := false
	first := 0
	size := firstPageSize
	for {
		var page []*realmEvent // new events only shift older ones to later pages, so paging skips none
		if err := api.get(ctx, fmt.Sprintf("%sfirst=%d&max=%d", query, first, size), &page); err != nil {
			return nil, false, err
		}

		known := false
		for _, e := range page {
			if e == nil {
				continue
			}
			key := e.key()
			_, known = f.seen[key]
			if _, twice := found[key]; !known && !twice && e.Time >= f.since {
				events = append(events, e)
				found[key] = e.Time
			}
			newest = max(newest, e.Time)
			last = e.Time
		}
		atEnd = len(page) < size
		if atEnd || last < f.since || known && !deep {
			break
		}
		first += size - pageOverlap
		size = laterPageSize
	}

	// Remember the new events. After a deep read, move since forward and forget the events before it.
	if f.seen == nil {
		f.seen = map[string]int64{}
	}
	maps.Copy(f.seen, found)
	if deep {
		reached := min(newest, now) // an event dated in the future must not hide the ones before it
		f.since = max(f.since, f.deepReadNewest, reached-maxEventDelay.Milliseconds())
		f.deepReadAt = now
		f.deepReadNewest = reached
		maps.DeleteFunc(f.seen, func(_ string, at int64) bool { return at < f.since })
	}

	// Keycloak deletes the oldest events first. So no unread event is lost as long as the list still has the newest
	// event of the previous read.
	gone := f.Newest != 0 && atEnd && (last == 0 || last > max(f.Newest, oldest))
	lost = resumed && (gone || f.Newest == 0 && f.Read != 0 && f.Retention > 0 && now-f.Read > f.Retention)
	switch {
	case gone && !resumed: // estimate the retention, which the API does not report for admin events
		f.Retention = max(now-f.Newest, 1)
	case last != 0 && now-last > 2*f.Retention:
		f.Retention = 0
	}

	f.Read = now
	f.Newest = newest
	f.lastPollOK = true
	return events, lost, nil
}

// rewind makes the next read go back as far as the first one did.
func (f *feed) rewind() { f.since, f.deepReadAt, f.deepReadNewest = 0, 0, 0 }

// key identifies an event. Earlier releases of Keycloak show no id.
func (e *realmEvent) key() string {
	if e.ID != "" {
		return e.ID
	}
	return fmt.Sprint(e.Time, e.OperationType, e.ResourcePath, e.Type, e.ClientID, e.UserID, e.SessionID, e.Details)
}

// eventDelayPassed reports whether maxEventDelay has passed since then, or the clock has gone back.
func eventDelayPassed(then, now int64) bool {
	return now < then || now-then >= maxEventDelay.Milliseconds()
}

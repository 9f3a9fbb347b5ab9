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

// feed reads one of Keycloak's two lists of events: admin events or user events. Keycloak returns them newest first,
// and offers no cursor to resume from. The exported fields are saved across restarts, but only to detect lost events:
// after a restart, all events that still matter are read again.
type feed struct {
	Read      int64 `json:"read"`      // when the list was last read, in Unix milliseconds
	Newest    int64 `json:"newest"`    // the time of the newest event at that read; 0 if the list was empty
	Retention int64 `json:"retention"` // how many milliseconds Keycloak keeps an event; 0 if unknown or unlimited

	lastPollOK       bool             // the last poll of this process has succeeded
	since            int64            // events before this time, on Keycloak's clock, need not be read again
	recentEventTimes map[string]int64 // maps the key of each recently returned event to its time
	// Keycloak may save an event late, so that it appears behind events that were already read. An ordinary read misses
	// it, because it stops at the first page that ends in a known event. So once per maxEventDelay, a "deep" read pages
	// all the way back to the time in since. deepReadAt is when that last happened, and deepReadNewest is the time of
	// the newest event that it saw.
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
			_, known = f.recentEventTimes[key]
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
	if f.recentEventTimes == nil {
		f.recentEventTimes = map[string]int64{}
	}
	maps.Copy(f.recentEventTimes, found)
	if deep {
		// Cap the time at now. Otherwise an event dated in the future would move f.since past events that are yet to
		// happen.
		reached := min(newest, now)
		f.since = max(f.since, f.deepReadNewest, reached-maxEventDelay.Milliseconds())
		f.deepReadAt = now
		f.deepReadNewest = reached
		maps.DeleteFunc(f.recentEventTimes, func(_ string, at int64) bool { return at < f.since })
	}

	// Keycloak deletes the oldest events first. So no unread event is lost as long as the list still has the newest
	// event of the previous read.
	gone := f.Newest != 0 && atEnd && (last == 0 || last > max(f.Newest, oldest))
	lost = resumed && (gone || f.Newest == 0 && f.Read != 0 && f.Retention > 0 && now-f.Read > f.Retention)
	switch {
	// The previous read's newest event was deleted during normal polling, so its age tells how long Keycloak keeps
	// events. The API does not report that for admin events.
	case gone && !resumed:
		f.Retention = max(now-f.Newest, 1)
	case last != 0 && now-last > 2*f.Retention:
		f.Retention = 0
	}

	f.Read = now
	f.Newest = newest
	f.lastPollOK = true
	return events, lost, nil
}

// rewind makes the next read page through the whole list again, as after a restart.
func (f *feed) rewind() { f.since, f.deepReadAt, f.deepReadNewest = 0, 0, 0 }

// key returns a string that identifies the event: its id or, for older Keycloak releases that send none, its main
// fields.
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

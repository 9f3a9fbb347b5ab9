package peer_test

import (
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

func getFilter(f *apitest.Fixture, query string) (*http.Response, string) {
	f.Helper()
	r, err := http.NewRequestWithContext(f.Context(), http.MethodGet, f.URL+"/filter"+query, nil)
	if err != nil {
		f.Fatal(err)
	}
	return f.Do(r)
}

// GET /filter sends a Bloom filter of the records without claim values, to a limited number of callers at a time. It
// refuses a malformed max_age.
func TestFilterIsServedToLimitedNumberOfCallers(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: apitest.Canary})+`"}`)

	// max_age=1ms rules out an older cached filter. The response also lists the sets of claim names in use (live
	// shapes) and the replication logs that the filter covers (origins).
	res, body := getFilter(f, "?max_age=1ms")
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "application/octet-stream" {
		t.Fatalf("GET /filter = %s: %s, want 200 with application/octet-stream", res.Status, body)
	}
	const maxFilterBytes = 1 << 20
	got, err := view.ReadFiltered(strings.NewReader(body), maxFilterBytes)
	if err != nil || got.Filter.Meta().Count != 1 || len(got.Live) != 1 || len(got.Origins) == 0 {
		t.Errorf("ReadFiltered = %+v, %v, want 1 record, 1 live shape and some origins", got, err)
	}
	f.NoSecrets("the filter", body)

	if res, body := getFilter(f, "?max_age=soon"); res.StatusCode != http.StatusBadRequest ||
		!strings.Contains(body, "max_age") {
		t.Errorf("GET /filter?max_age=soon = %s: %s, want 400 that names max_age", res.Status, body)
	}

	// While all download slots are taken, only a request with "brief" is served. It leaves out a large filter, and so
	// needs no slot.
	for range cap(f.Server.Peer.Filters) {
		f.Server.Peer.Filters <- struct{}{}
	}
	if res, body := getFilter(f, ""); res.StatusCode != http.StatusTooManyRequests ||
		res.Header.Get("Retry-After") == "" {
		t.Errorf("GET /filter while all slots are taken = %s: %s, want 429 with Retry-After", res.Status, body)
	}
	if res, body := getFilter(f, "?brief"); res.StatusCode != http.StatusOK {
		t.Errorf("a brief request while all slots are taken: %s: %s, want 200", res.Status, body)
	}
	for range cap(f.Server.Peer.Filters) {
		<-f.Server.Peer.Filters
	}
}

// Lookup finds records by their fingerprints, which are keyed hashes of claims. It answers only for the node's own key,
// for 1 to 256 whole fingerprints, and once the node is ready. GET /filter needs a ready node too.
func TestLookupNeedsValidRequestAndReadyNode(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	lookup := func(keyID uint64, fingerprints []byte) (int, string) {
		body := `{"keyId":"` + strconv.FormatUint(keyID, 10) + `","fingerprints":"` + base64.StdEncoding.EncodeToString(fingerprints) + `"}`
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/revokd.v1.ReplicationService/Lookup", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/json")
		res, text := f.Do(r)
		return res.StatusCode, text
	}

	// Ask for an arbitrary fingerprint. The response has no records, but says how stale the node is (quorumAge).
	id := uint64(f.Node.KeyID())
	fp := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, 1), 2)
	if code, text := lookup(id, fp); code != http.StatusOK || strings.Contains(text, "records") ||
		!strings.Contains(text, `"quorumAge"`) {
		t.Errorf("Lookup(unknown fingerprint) = %d %s, want 200 with quorumAge and no records", code, text)
	}

	if code, text := lookup(id+1, fp); code != http.StatusForbidden || !strings.Contains(text, "incompatible") {
		t.Errorf("Lookup(another key id) = %d %s, want 403 incompatible", code, text)
	}
	// Send no fingerprint, an incomplete one (each has 16 bytes), and one more than the limit.
	for _, n := range []int{0, 15, 16 * (256 + 1)} {
		if code, text := lookup(id, make([]byte, n)); code != http.StatusBadRequest ||
			!strings.Contains(text, "fingerprints") {
			t.Errorf("Lookup(%d bytes) = %d %s, want 400 that names fingerprints", n, code, text)
		}
	}

	// Switch to a node that never becomes ready.
	f = apitest.Start(t, func(c *apitest.Setup) { c.NoRun = true })
	if code, _ := lookup(id, fp); code != http.StatusServiceUnavailable {
		t.Errorf("Lookup before the node is ready = %d, want 503", code)
	}
	if res, _ := getFilter(f, ""); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("GET /filter before the node is ready = %s, want 503", res.Status)
	}
}

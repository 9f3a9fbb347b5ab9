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

func TestFilter(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: apitest.Canary})+`"}`)
	res, body := getFilter(f, "?max_age=1ms")
	if res.StatusCode != http.StatusOK || res.Header.Get("Content-Type") != "application/octet-stream" {
		t.Fatalf("%s: %s", res.Status, body)
	}
	got, err := view.ReadFiltered(strings.NewReader(body), 1<<20)
	if err != nil || got.Filter.Meta().Count != 1 || len(got.Live) != 1 || len(got.Origins) == 0 {
		t.Errorf("%+v, %v", got, err)
	}
	f.NoSecrets("the filter", body)
	if res, body := getFilter(f, "?max_age=soon"); res.StatusCode != http.StatusBadRequest || !strings.Contains(body, "max_age") {
		t.Errorf("%s: %s", res.Status, body)
	}
	for range cap(f.Server.Peer.Filters) {
		f.Server.Peer.Filters <- struct{}{}
	}
	if res, body := getFilter(f, ""); res.StatusCode != http.StatusTooManyRequests || res.Header.Get("Retry-After") == "" {
		t.Errorf("%s: %s", res.Status, body)
	}
	if res, body := getFilter(f, "?brief"); res.StatusCode != http.StatusOK {
		t.Errorf("a brief request while all slots are taken: %s: %s, want 200", res.Status, body)
	}
	for range cap(f.Server.Peer.Filters) {
		<-f.Server.Peer.Filters
	}
}

func TestLookup(t *testing.T) {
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
	id := uint64(f.Node.KeyID())
	fp := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, 1), 2)
	if code, text := lookup(id, fp); code != http.StatusOK || strings.Contains(text, "records") || !strings.Contains(text, `"quorumAge"`) {
		t.Errorf("%d %s", code, text)
	}
	if code, text := lookup(id+1, fp); code != http.StatusForbidden || !strings.Contains(text, "incompatible") {
		t.Errorf("another key: %d %s", code, text)
	}
	for _, n := range []int{0, 15, 16 * (256 + 1)} {
		if code, text := lookup(id, make([]byte, n)); code != http.StatusBadRequest || !strings.Contains(text, "fingerprints") {
			t.Errorf("%d bytes: %d %s", n, code, text)
		}
	}
	f = apitest.Start(t, func(c *apitest.Setup) { c.NoRun = true })
	if code, _ := lookup(id, fp); code != http.StatusServiceUnavailable {
		t.Errorf("not ready: %d", code)
	}
	if res, _ := getFilter(f, ""); res.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("not ready: %s", res.Status)
	}
}

package metrics

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/node"
)

// scrape returns the page that a collector makes.
func scrape(t *testing.T, c collector) string {
	t.Helper()
	w := httptest.NewRecorder()
	handler(c).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Body.String()
}

// Every numeric field of the gossip and replication statistics appears in a metric, so a new one cannot be forgotten.
func TestEveryStatisticIsShown(t *testing.T) {
	var gossip cluster.Stats
	setDistinctValues(t, &gossip)
	wantEveryValue(t, gossip, scrape(t, func(m emitter) { m.emitGossip(gossip) }))

	var st node.Status
	setDistinctValues(t, &st.Replication)
	wantEveryValue(t, st.Replication, scrape(t, func(m emitter) {
		m.emitReplication(&st)
		m.emitReplica(Replica{Replication: st.Replication})
	}))
}

// setDistinctValues sets field i of the struct that stats points to, to 1000+i.
func setDistinctValues(t *testing.T, stats any) {
	t.Helper()
	v := reflect.ValueOf(stats).Elem()
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case nonNumericFields[v.Type().Field(i).Name]:
		case field.Type() == reflect.TypeFor[replication.Lag]():
			field.Set(reflect.ValueOf(replication.Lag{Count: uint64(1000 + i)}))
		case field.CanInt():
			field.SetInt(int64(1000 + i))
		case field.CanUint():
			field.SetUint(uint64(1000 + i))
		default:
			t.Fatalf("%s is a %s, want an integer or an entry in nonNumericFields",
				v.Type().Field(i).Name, field.Type())
		}
	}
}

// wantEveryValue fails unless the metrics page text has each value that setDistinctValues has put into stats.
func wantEveryValue(t *testing.T, stats any, text string) {
	t.Helper()
	v := reflect.ValueOf(stats)
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if !nonNumericFields[name] && !strings.Contains(text, fmt.Sprintf(" %d\n", 1000+i)) {
			t.Errorf("%T.%s is in no metric, want one with the value %d:\n%s", stats, name, 1000+i, text)
		}
	}
}

// nonNumericFields names the fields that need no metric.
var nonNumericFields = map[string]bool{"LastRefused": true}

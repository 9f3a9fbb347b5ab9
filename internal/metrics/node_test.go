package metrics

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/node"
)

// collected returns the page that a collector makes.
func collected(t *testing.T, c collector) string {
	t.Helper()
	w := httptest.NewRecorder()
	handler(c).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	return w.Body.String()
}

// Whoever adds a number to the statistics of a package is reminded to show it.
func TestEveryStatisticIsShown(t *testing.T) {
	var gossip cluster.Stats
	fill(t, &gossip)
	everyNumber(t, gossip, collected(t, func(m emitter) { m.emitGossip(gossip) }))

	var st node.Status
	fill(t, &st.Replication)
	everyNumber(t, st.Replication, collected(t, func(m emitter) { m.emitReplication(&st) }))
}

// fill sets each field to another number.
func fill(t *testing.T, stats any) {
	t.Helper()
	v := reflect.ValueOf(stats).Elem()
	for i := range v.NumField() {
		switch field := v.Field(i); {
		case noNumbers[v.Type().Field(i).Name]:
		case field.CanInt():
			field.SetInt(int64(1000 + i))
		case field.CanUint():
			field.SetUint(uint64(1000 + i))
		default:
			t.Fatalf("%s is no number", v.Type().Field(i).Name)
		}
	}
}

func everyNumber(t *testing.T, stats any, text string) {
	t.Helper()
	v := reflect.ValueOf(stats)
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if !noNumbers[name] && !strings.Contains(text, fmt.Sprintf(" %d\n", 1000+i)) {
			t.Errorf("%T.%s is in no metric:\n%s", stats, name, text)
		}
	}
}

// noNumbers are fields that are no numbers.
var noNumbers = map[string]bool{"LastRefused": true}

package app

import (
	"encoding/json"
	"strconv"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

const year = revocation.Year

// A lifetime parses the same as a flag, as JSON, and from its own String. In the table, 0 means an error.
func TestLifetimeParsesAlikeAsFlagAndJSON(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"30m": 30 * time.Minute, "3650d": 87600 * time.Hour, "10y": 10 * year, "10 Years": 10 * year, "P1Y": year,
		"1.5y": 0, "unlimited": revocation.Unlimited, " 'Unlimited' ": revocation.Unlimited,
		"50y": 0, "99999999999y": 0, "forever": 0, "y": 0, "-1y": 0, "": 0, "3600": 0,
	} {
		var flag, field, again Lifetime
		errs := []error{flag.Set(text), json.Unmarshal([]byte(strconv.Quote(text)), &field), again.Set(flag.String())}
		for i, got := range []Lifetime{flag, field, again} {
			if got != Lifetime(want) || (errs[i] != nil) != (want == 0) {
				t.Errorf("%s for %q = %d, %v, want %d",
					[]string{"Set", "Unmarshal", "Set(String())"}[i], text, got, errs[i], want)
			}
		}
	}
}

package bulk

import (
	"strings"
	"testing"
)

// In a row that names a user or tenant, a time column becomes issued_before. A time whose zone, unit or meaning is
// unclear is rejected. The table maps each input to a part of the resulting request or error.
func TestTimeColumnBecomesCutoff(t *testing.T) {
	const noon = "{who:{user:a},issuedBefore:2026-01-31T12:00:00Z}"
	for text, want := range map[string]string{
		// All of these are accepted. 1769860800 is 2026-01-31T12:00:00Z in Unix seconds.
		`{"user":"a","issued_before":"2026-01-31T12:00:00Z"}`:        noon,
		`{"user":"a","issued_before":1769860800}`:                    noon,
		`{"user":"a","issued_before":1769860800000}`:                 noon,
		`{"user":"a","issued_before":"1769860800"}`:                  noon,
		`{"user":"a","issued_before":1769860800.2495}`:               "issuedBefore:2026-01-31T12:00:00.250Z",
		`{"user":"a","time":"2026-01-31 13:00:00+01"}`:               noon,
		`[{"userId":"a","loggedOutAt":"2026-01-31T12:00Z"}]`:         noon,
		"user,issued_before\na,2026-01-31 12:00 UTC":                 noon,
		"Time;User ID\nSat, 31 Jan 2026 12:00:00 GMT;a":              noon,
		"sub\trevoked_at\na\t1769860800":                             noon,
		" user_id | password_changed_at\n---+---\n a | 1769860800\n": noon,
		`{"tenant":"t","issued_before":1769860800}`: "{who:{tenant:t}," +
			"issuedBefore:2026-01-31T12:00:00Z}",

		// In these, the time does not become a cutoff.
		"user,time\na,2026-01-31 12:00:00":                          "with the time zone",
		"user,time\na,2026-01-31":                                   "with the time zone",
		"user,time\na,2026-01-31 12:00:00 CET":                      "issued_before: malformed",
		"user,time\na,01/02/2026":                                   "want a time such as",
		"user,time\na,46053.5":                                      "issued_before: malformed",
		"user,time\na,20260131120000":                               "issued_before: malformed",
		"user,time\na,1.76986E+09":                                  "issued_before: malformed",
		"user,time\na,1769860800000000":                             "issued_before: malformed",
		"user,time\na,NaN":                                          "issued_before: malformed",
		"user,time\na,":                                             "line: missing",
		`{"user":"a","issued_before":null}`:                         "issued_before: malformed",
		`{"user":"a","issued_before":0}`:                            "issued_before: malformed",
		"username,logged_out_at\na,1769860800":                      "column 1 is unknown",
		"user,created_at\na,1769860800":                             "column 2 is unknown",
		"user,time,issued_before\na,1769860800,1769860800":          "column 3 is a time, but",
		`{"session":"s","issued_before":1769860800}`:                "no time beside a session",
		`{"jti":"j","issued_before":1769860800}`:                    "without effect",
		"jti,user,revoked_at\nj,a,2026-01-31 12:00:00":              "{match:{claims:{jti:j}}}",
		`{"user":"a","time":1769860800,"issued_before":1769860800}`: `"time": not_allowed`,
	} {
		list, err := parseList(strings.NewReader(text), Plain{})
		if err != nil {
			list = append(list, err.Error())
		}
		if len(list) != 1 || !strings.Contains(list[0], want) {
			t.Errorf("parseList(%q) = %q, want one entry with %q", text, list, want)
		}
	}
}

package doctorcmd

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// limitFailures returns a rate limit for the routes that begin with prefix. After that many failures it answers 429.
func limitFailures(prefix string, most int) middleware {
	return func(w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
		limited := strings.HasPrefix(r.URL.Path, prefix)
		if limited && most <= 0 {
			w.Header().Set("Retry-After", "900")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}

		got := httptest.NewRecorder()
		next(got, r)
		if limited && got.Code >= http.StatusBadRequest {
			most--
		}
		maps.Copy(w.Header(), got.Header())
		w.WriteHeader(got.Code)
		_, _ = got.Body.WriteTo(w)
	}
}

// throttle returns a rate limit that answers 429 to the requests for which it reports true. They are counted from 1.
func throttle(retryAfter string, it func(n int, r *http.Request) bool) middleware {
	n := 0
	return func(w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
		n++
		if !it(n, r) {
			next(w, r)
			return
		}
		w.Header().Set("Retry-After", retryAfter)
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

// A rate limit fails no correct logout for which the doctor has seen enough refusals, and passes no broken one.
func TestDoctorBehindRateLimit(t *testing.T) {
	t.Parallel()
	const all = "--url=@/me" + withLogout + withRenewal
	forged := func(_ int, r *http.Request) bool { return strings.HasSuffix(r.Header.Get("Authorization"), "0st0A") }
	for _, c := range []struct {
		name, args, problems string
		limit                middleware
		reached              bool // the report says that a rate limit has ended the requests
	}{
		{name: "a run fits the limit of a login route", args: all, limit: limitFailures("/refresh", 16)},
		{name: "strict login route", args: all, limit: limitFailures("/refresh", 11), reached: true},
		{name: "short limit", args: all, limit: throttle("1", func(n int, _ *http.Request) bool { return n%30 == 5 })},
		{name: "no Retry-After", args: all, limit: throttle("", func(n int, _ *http.Request) bool { return n == 5 })},

		{
			name: "too few refusals to rule out another instance", args: all,
			limit: limitFailures("/refresh", 10), problems: "unproven", reached: true,
		},
		{
			name: "too few at one of several routes", args: all + "|--url=@/page",
			limit: limitFailures("/", 20), problems: "unproven unproven", reached: true,
		},
		{
			name: "no room for other spellings", args: "--url=@/me" + withLogout,
			limit: limitFailures("/", 20), problems: "unproven", reached: true,
		},
		{
			name: "unchecked refresh", args: "--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}",
			limit: limitFailures("/", 20), problems: "refresh_accepted unproven", reached: true,
		},
		{
			name: "unchecked instance, which could also be late", args: "--url=@/balanced",
			limit: limitFailures("/", 20), problems: "unproven", reached: true,
		},
		{
			name: "no refusal seen", args: "--url=@/me|--refresh-url=@/refresh-unchecked r={refresh}",
			limit: throttle("900", func() func(int, *http.Request) bool {
				renewals := 0
				return func(_ int, r *http.Request) bool {
					if r.URL.Path == "/refresh-unchecked" {
						renewals++
					}
					return r.URL.Path == "/refresh-unchecked" && renewals > 3
				}
			}()),
			problems: "unproven", reached: true,
		},
		{name: "forged token", args: all, limit: throttle("900", forged), problems: "unproven", reached: true},
		{name: "logout", args: all, limit: limitFailures("/logout", 0), problems: "unproven", reached: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newFakeApp()
			s.limit = c.limit
			r, err := s.runDoctor(t, c.args)
			if err != nil || kinds(r.Problems) != c.problems ||
				strings.Contains(kinds(r.NotShown), "rate_limit") != c.reached {
				t.Errorf("doctor: problems %v, not shown %v, error %v; want %q, and rate_limit: %t",
					r.Problems, r.NotShown, err, c.problems, c.reached)
			}
		})
	}
}

package revocation

import (
	"strconv"
	"strings"
)

// This file reads the time claims of a token. Their values are NumericDates (RFC 7519): seconds since 1970, possibly
// with a fraction. Claims stores them as Unix milliseconds.

// IAT is the name of the claim that holds the time of issue. Issued-before rules compare it with their cutoff.
const IAT = "iat"

// origIAT is the claim in which the gin-jwt library writes the time of issue.
const origIAT = "orig_iat"

// authTime is the claim that holds the time of the login. All refresh tokens of a session have the same value.
const authTime = "auth_time"

// timeClaims are the registered claims of RFC 7519 that hold a time.
var timeClaims = []string{"exp", "iat", "nbf"}

// IssuedAt returns iat in Unix milliseconds, rounded down. If the token has no iat, it uses orig_iat. ok is false if
// the claim is missing, not a number, negative, or beyond the year 5138. The last case catches issuers that write
// milliseconds instead of seconds.
func (c *Claims) IssuedAt() (ms int64, ok bool) { return c.iat, c.hasIAT }

// ExpiresAt returns exp in Unix milliseconds, rounded down. ok is false in the same cases as for [Claims.IssuedAt].
func (c *Claims) ExpiresAt() (ms int64, ok bool) { return c.exp, c.hasExp }

// CheckExpiresAt returns an error if exp is present but is not a time, for example because it is in milliseconds. It
// returns nil if exp is missing. Errors are *FieldError.
func (c *Claims) CheckExpiresAt() error {
	switch c.expProblem {
	case "":
		return nil
	case "milliseconds":
		const limit = "seconds since 1970 (RFC 7519 NumericDate); this looks like milliseconds"
		return &FieldError{Field: "exp", Kind: "out_of_range", ValueKind: "milliseconds", Limit: limit}
	}
	const limit = "seconds since 1970 (RFC 7519 NumericDate)"
	return &FieldError{Field: "exp", Kind: "malformed", ValueKind: c.expProblem, Limit: limit}
}

// SetIssuedAt sets iat in Unix milliseconds. Cutoffs are compared to the millisecond, so an iat in whole seconds counts
// as the start of that second.
func (c *Claims) SetIssuedAt(ms int64) {
	c.iat, c.hasIAT = ms, inTimeRange(ms)
	c.usesOrigIAT = false
	c.set("iat", Int(ms/1000))
	c.updatePackedTimes()
}

// SetExpiresAt sets exp in Unix milliseconds.
func (c *Claims) SetExpiresAt(ms int64) {
	c.exp, c.hasExp = ms, inTimeRange(ms)
	c.set("exp", Int(ms/1000))
	c.updatePackedTimes()
}

// setTimeFromLiteral sets iat or exp from the JSON literal of a NumericDate. lit is "" for a value that is not a
// number.
func (c *Claims) setTimeFromLiteral(name, lit string) {
	ms, problem := parseNumericDate(lit)
	c.setParsedTime(name, ms, problem)
}

// setParsedTime sets iat or exp from the results of [parseNumericDate].
func (c *Claims) setParsedTime(name string, ms int64, problem string) {
	if name == "iat" {
		c.iat, c.hasIAT = ms, problem == ""
		c.usesOrigIAT = false
	} else {
		c.exp, c.hasExp = ms, problem == ""
		c.expProblem = problem
	}
	c.updatePackedTimes()
}

// useOrigIAT takes the time of issue from orig_iat if the token has no iat claim. c.others must be sorted.
func (c *Claims) useOrigIAT() {
	if c.hasIAT && !c.usesOrigIAT {
		return
	}
	if i, found := c.searchOthers("iat"); !found || c.others[i].value.kind == KindMissing {
		c.iat, c.hasIAT = c.numericDate(origIAT)
		c.usesOrigIAT = c.hasIAT
	}
}

// numericDate returns the time in the named claim of c.others, in Unix milliseconds. ok is false if the claim is
// missing or is not a time.
func (c *Claims) numericDate(name string) (ms int64, ok bool) {
	i, found := c.searchOthers(name)
	if !found {
		return 0, false
	}

	switch v := &c.others[i].value; {
	case v.kind == KindInt && v.n >= 0 && v.n < maxNumericDate:
		return v.n * 1000, true
	case v.kind == KindUnusable && v.n == rawNumber:
		ms, problem := parseNumericDate(v.s)
		return ms, problem == ""
	}
	return 0, false
}

// maxNumericDate is the year 5138, in Unix seconds. Numbers from this one on are not accepted as times: most likely the
// issuer has written milliseconds.
const maxNumericDate = 100_000_000_000

// inTimeRange reports whether ms, in Unix milliseconds, is acceptable as iat or exp.
func inTimeRange(ms int64) bool { return ms >= 0 && ms < maxNumericDate*1000 }

// parseNumericDate converts lit, a JSON number of seconds, to Unix milliseconds, rounded down. If lit is not a valid
// time, problem describes it for [FieldError.ValueKind], for example as "negative number".
func parseNumericDate(lit string) (ms int64, problem string) {
	if lit == "" {
		return 0, "no number"
	}
	if lit[0] == '-' {
		return 0, "negative number"
	}

	// Rewrite a number with an exponent in plain notation.
	if strings.ContainsAny(lit, "eE") {
		f, err := strconv.ParseFloat(lit, 64)
		if err != nil || f >= maxNumericDate*1000 {
			return 0, "number"
		}
		lit = strconv.FormatFloat(f, 'f', -1, 64)
	}

	// Parse the fraction as digits: a float64 would turn 1735689600.999 into a different millisecond.
	whole, fraction, _ := strings.Cut(lit, ".")
	n, err := strconv.ParseInt(whole, 10, 64)
	switch {
	case err != nil || n >= maxNumericDate*1000:
		return 0, "number"
	case n >= maxNumericDate:
		return 0, "milliseconds"
	}

	thousandths, err := strconv.ParseInt((fraction + "000")[:3], 10, 64)
	if err != nil {
		return 0, "number"
	}
	return n*1000 + thousandths, ""
}

package revocation

import (
	"strconv"
	"strings"
)

// IAT is the claim that issued-before rules compare.
const IAT = "iat"

// origIAT is the claim in which gin-jwt writes the time of issue.
const origIAT = "orig_iat"

// authTime is the claim in which a family's tokens carry the time of their login.
const authTime = "auth_time"

var timeClaims = []string{"exp", "iat", "nbf"}

// IssuedAt returns iat in Unix milliseconds, rounded down. If iat is missing, orig_iat counts. ok is false if there is
// no time: no number, a negative one, or one beyond the year 5138. A time in milliseconds looks like such a year.
func (c *Claims) IssuedAt() (ms int64, ok bool) { return c.iat, c.hasIAT }

// ExpiresAt returns exp like [Claims.IssuedAt].
func (c *Claims) ExpiresAt() (ms int64, ok bool) { return c.exp, c.hasExp }

// CheckExpiresAt returns an error if exp is present but is not a time, for example because it is in milliseconds. It
// returns nil if exp is missing. Errors are *FieldError.
func (c *Claims) CheckExpiresAt() error {
	switch c.expKind {
	case "":
		return nil
	case "milliseconds":
		return &FieldError{Field: "exp", Kind: "out_of_range", ValueKind: "milliseconds", Limit: "seconds since 1970 (RFC 7519 NumericDate); this looks like milliseconds"}
	}
	return &FieldError{Field: "exp", Kind: "malformed", ValueKind: c.expKind, Limit: "seconds since 1970 (RFC 7519 NumericDate)"}
}

// SetIssuedAt sets iat in Unix milliseconds. A token whose iat has whole seconds counts as issued at the start of that
// second.
func (c *Claims) SetIssuedAt(ms int64) {
	c.iat, c.hasIAT, c.origin = ms, inTimeRange(ms), false
	c.set("iat", Int(ms/1000))
	c.setTimes()
}

// SetExpiresAt sets exp in Unix milliseconds.
func (c *Claims) SetExpiresAt(ms int64) {
	c.exp, c.hasExp = ms, inTimeRange(ms)
	c.set("exp", Int(ms/1000))
	c.setTimes()
}

// setTime sets iat or exp from the JSON literal of a NumericDate. lit is "" for a value that is not a number.
func (c *Claims) setTime(name, lit string) {
	ms, kind := parseNumericDate(lit)
	c.setParsedTime(name, ms, kind)
}

// setParsedTime is setTime for the results of [parseNumericDate].
func (c *Claims) setParsedTime(name string, ms int64, kind string) {
	if name == "iat" {
		c.iat, c.hasIAT, c.origin = ms, kind == "", false
	} else {
		c.exp, c.hasExp, c.expKind = ms, kind == "", kind
	}
	c.setTimes()
}

// inferTimes lets orig_iat stand in for a missing iat.
func (c *Claims) inferTimes() {
	if c.hasIAT && !c.origin {
		return
	}
	if i, found := c.search("iat"); !found || c.others[i].value.kind == KindMissing {
		c.iat, c.hasIAT = c.date(origIAT)
		c.origin = c.hasIAT
	}
}

// date returns the NumericDate in a claim that has no index in Claims.known, in Unix milliseconds.
func (c *Claims) date(name string) (ms int64, ok bool) {
	i, found := c.search(name)
	if !found {
		return 0, false
	}
	switch v := &c.others[i].value; {
	case v.kind == KindInt && v.n >= 0 && v.n < maxNumericDate:
		return v.n * 1000, true
	case v.kind == KindUnusable && v.n == rawNumber:
		ms, kind := parseNumericDate(v.s)
		return ms, kind == ""
	}
	return 0, false
}

const maxNumericDate = 100_000_000_000 // the year 5138, in seconds; larger numbers are milliseconds

func inTimeRange(ms int64) bool { return ms >= 0 && ms < maxNumericDate*1000 }

// parseNumericDate returns a time in milliseconds, rounded down. kind is not empty if the literal is not a time, and
// says what it is.
func parseNumericDate(lit string) (ms int64, kind string) {
	if lit == "" {
		return 0, "no number"
	}
	if lit[0] == '-' {
		return 0, "negative number"
	}
	if strings.ContainsAny(lit, "eE") {
		f, err := strconv.ParseFloat(lit, 64)
		if err != nil || f >= maxNumericDate*1000 {
			return 0, "number"
		}
		lit = strconv.FormatFloat(f, 'f', -1, 64)
	}
	// Parse the decimals as digits: a float64 would turn 1735689600.999 into another millisecond.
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

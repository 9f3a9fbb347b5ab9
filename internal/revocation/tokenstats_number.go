package revocation

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// isInexactFloat reports whether v is an id that was printed as a float, and may have lost digits.
func isInexactFloat(v Value) bool {
	_, exact, printed := parsePrintedNumber(v.s)
	return v.kind == KindString && printed && !exact
}

// largeFloat returns the float64 that is nearest to an id. ok is false unless the id is a number with a magnitude of at
// least 2^53, where several integers share one float64.
func largeFloat(v Value) (f float64, ok bool) {
	if v.kind == KindInt {
		return float64(v.n), math.Abs(float64(v.n)) >= exactFloatLimit
	}
	text := v.s
	if wrapped := wrongVerbPattern.FindStringSubmatch(text); wrapped != nil {
		text = wrapped[1]
	}
	f, err := strconv.ParseFloat(text, 64)
	return f, err == nil && !math.IsInf(f, 0) && math.Abs(f) >= exactFloatLimit
}

// isExactFloatText reports whether an id is a float of at least 2^53 that was printed in full, such as
// "1.2345678901234568e+18". An id with 6 or 7 digits before the exponent does not count: %g and %e print that many by
// default, so it has most likely been rounded again in printing.
func isExactFloatText(v Value) bool {
	f, ok := largeFloat(v)
	mantissa, _, hasExponent := strings.Cut(v.s, "e+")
	digitCount := len(strings.TrimPrefix(mantissa, "-")) - len(".")
	return ok && slices.Contains(printedForms(f), v) &&
		(!hasExponent || digitCount != defaultPrintfDigits && digitCount != defaultPrintfDigits-1)
}

package revocation

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// wrongVerb matches what Go's fmt prints for a number under the wrong verb, such as %!s(float64=5).
	wrongVerb = regexp.MustCompile(`^%![a-z]\((?:float64|u?int(?:32|64)?)=(.+)\)$`)
	// scientific matches 1.2345678e+07 (Go, JavaScript, Python) and 1.2345678E7 (Java), but no hexadecimal id.
	scientific = regexp.MustCompile(`^[1-9](?:(?:\.\d+)?[eE]\+|\.\d+E)\d{1,3}$`)
)

// roundedDigits is the number of digits to which %e rounds in C and in most other languages. %g rounds to fewer.
const roundedDigits = 7

// printedNumber reads an integer id that a program has printed as a floating-point number, as happens to ids from
// decoded JSON. printed says that text has such a form. exact says that no digit can have been lost, and n is the id.
func printedNumber(text string) (n int64, exact, printed bool) {
	if text == "" || text[0] != '%' && (text[0] > '9' || !strings.ContainsAny(text, ".+")) { // fast path
		return 0, false, false
	}
	wrapped := wrongVerb.FindStringSubmatch(text)
	if wrapped != nil {
		text = wrapped[1]
	}
	whole, fixed := strings.CutSuffix(text, ".000000") // %f
	if wrapped != nil && digits(text) {
		n, err := strconv.ParseInt(text, 10, 64)
		return n, err == nil, true
	}
	if (!fixed || !digits(whole)) && !scientific.MatchString(text) {
		return 0, false, false
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f != math.Trunc(f) || f >= 1<<53 { // from 2^53 up, several integers share a float64
		return 0, false, true
	}
	n = int64(f)
	// 1.23457e+07 may be 12345700, or 12345678 after rounding. Go's %v and Java do not round.
	mantissa, _, signed := strings.Cut(strings.ToLower(text), "e+")
	shown := len(strings.Replace(mantissa, ".", "", 1))
	return n, !signed || wrapped != nil || shown > roundedDigits || shown >= len(strconv.FormatInt(n, 10)), true
}

// inexact reports whether v is an id that was printed as a float, and may have lost digits.
func inexact(v Value) bool {
	_, exact, printed := printedNumber(v.s)
	return v.kind == KindString && printed && !exact
}

// looksRounded reports whether v looks like a 64-bit id that has been through a float64 and was printed in full, as
// JavaScript does: 1234567890123456800 for 1234567890123456789. About one real id in a hundred looks like that too.
func looksRounded(v Value) bool {
	text := v.s
	if v.kind == KindInt && v.n >= 1e17 {
		text = strconv.FormatInt(v.n, 10)
	}
	if len(text) < 18 || !strings.HasSuffix(text, "00") || !digits(text) {
		return false
	}
	f, err := strconv.ParseFloat(text, 64)
	return err == nil && strconv.FormatFloat(f, 'f', -1, 64) == text
}

// printings returns what programs print for a float from 2^53 on without losing any of its value.
func printings(f float64) []Value {
	short, full := strconv.FormatFloat(f, 'e', -1, 64), strconv.FormatFloat(f, 'f', 0, 64)
	mantissa, exponent, _ := strings.Cut(short, "e+")
	java := mantissa
	if !strings.Contains(java, ".") {
		java += ".0"
	}
	var list []Value
	for _, text := range []string{
		short, mantissa + "e" + exponent, java + "E" + exponent, java + "E+" + exponent,
		strconv.FormatFloat(f, 'f', -1, 64), full, full + ".000000",
		"%!s(float64=" + short + ")", "%!d(float64=" + short + ")",
	} {
		list = append(list, String(text))
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			list = append(list, Int(n))
		}
	}
	return list
}

// largeFloat returns the float64 that is nearest to an id. ok is false unless the id is a number from 2^53 on.
func largeFloat(v Value) (f float64, ok bool) {
	if v.kind == KindInt {
		return float64(v.n), math.Abs(float64(v.n)) >= exactFloat
	}
	text := v.s
	if wrapped := wrongVerb.FindStringSubmatch(text); wrapped != nil {
		text = wrapped[1]
	}
	f, err := strconv.ParseFloat(text, 64)
	return f, err == nil && !math.IsInf(f, 0) && math.Abs(f) >= exactFloat
}

// printsFloat reports whether an id is among the [printings] of a float. One that shows as many digits as %g or %e
// does not count, because it has most likely been rounded once more.
func printsFloat(v Value) bool {
	f, ok := largeFloat(v)
	mantissa, _, signed := strings.Cut(v.s, "e+")
	shown := len(strings.TrimPrefix(mantissa, "-")) - len(".")
	return ok && slices.Contains(printings(f), v) && (!signed || shown != roundedDigits && shown != roundedDigits-1)
}

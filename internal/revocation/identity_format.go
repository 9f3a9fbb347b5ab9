package revocation

import (
	"math"
	"regexp"
	"strconv"
	"strings"
)

// This file tells the format of an id: a number, a UUID, an e-mail address or other text. An id whose format no token
// has is probably a mistake, such as an e-mail address for tokens whose users are numbers.
//
// It also converts between integer ids and the text that programs print for them after decoding them as floats, such as
// 1.2345678e+07.

// idFormat is the format of an id, or a bit set of formats.
type idFormat uint8

const (
	formatNumber idFormat = 1 << iota
	formatUUID
	formatEmail
	formatText

	allFormats = formatNumber | formatUUID | formatEmail | formatText
)

// idFormatOf returns the format of an id, or 0 if v is not an id.
func idFormatOf(v Value) idFormat {
	_, _, isFloat := parsePrintedNumber(v.s)
	switch {
	case !v.isID():
		return 0
	case v.kind == KindInt || allDigits(v.s) || isFloat:
		return formatNumber
	case isUUID(v.s):
		return formatUUID
	case strings.Contains(v.s, "@"):
		return formatEmail
	}
	return formatText
}

// canOccurIn reports whether an id of the format f could occur among ids of the given formats. It is true if either
// side is 0, which means that nothing is known.
func (f idFormat) canOccurIn(formats idFormat) bool { return formats == 0 || f == 0 || formats&f != 0 }

func (f idFormat) String() string {
	var names []string
	for i, name := range [...]string{"a number", "a UUID", "an e-mail address", "a string"} {
		if f&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " or ")
}

// isUUID reports whether s is a UUID in the usual 8-4-4-4-12 notation, in either case.
func isUUID(s string) bool {
	if len(s) != 36 {
		return false
	}
	for i, c := range []byte(s) {
		if dash := i == 8 || i == 13 || i == 18 || i == 23; dash != (c == '-') || !dash && !isHex(c) {
			return false
		}
	}
	return true
}

func isHex(c byte) bool { return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F' }

// parsePrintedNumber parses an integer id that a program has printed as a floating-point number, as happens to ids from
// decoded JSON. isFloat reports whether text looks like such a number, for example 1.2e+07. exact reports that no digit
// can have been lost; only then is n the id.
func parsePrintedNumber(text string) (n int64, exact, isFloat bool) {
	if text == "" || text[0] != '%' && (text[0] > '9' || !strings.ContainsAny(text, ".+")) { // fast path for most ids
		return 0, false, false
	}

	// Recognize the notations: %!s(float64=5), 5.000000 and 5e+00.
	wrapped := wrongVerbPattern.FindStringSubmatch(text)
	if wrapped != nil {
		text = wrapped[1]
	}
	whole, isFixed := strings.CutSuffix(text, ".000000") // %f
	if wrapped != nil && allDigits(text) {
		n, err := strconv.ParseInt(text, 10, 64)
		return n, err == nil, true
	}
	if (!isFixed || !allDigits(whole)) && !scientificPattern.MatchString(text) {
		return 0, false, false
	}

	f, err := strconv.ParseFloat(text, 64)
	if err != nil || f != math.Trunc(f) || f >= 1<<53 { // from 2^53 up, several integers share a float64
		return 0, false, true
	}
	n = int64(f)

	// 1.23457e+07 may be 12345700, or 12345678 after rounding. The id is exact in three cases. The notation never
	// rounds (5.000000, 1.2E7 or %!s(float64=5)). Or it shows more digits than a rounding %e would. Or it shows all
	// digits of n.
	mantissa, _, hasPlus := strings.Cut(strings.ToLower(text), "e+")
	shownDigits := len(strings.Replace(mantissa, ".", "", 1))
	return n, !hasPlus || wrapped != nil || shownDigits > defaultPrintfDigits ||
		shownDigits >= len(strconv.FormatInt(n, 10)), true
}

var (
	// wrongVerbPattern matches what Go's fmt prints for a number under the wrong verb, such as %!s(float64=5).
	wrongVerbPattern = regexp.MustCompile(`^%![a-z]\((?:float64|u?int(?:32|64)?)=(.+)\)$`)
	// scientificPattern matches 1.2345678e+07 (Go, JavaScript, Python) and 1.2345678E7 (Java). It does not match a
	// hexadecimal id such as 1e10.
	scientificPattern = regexp.MustCompile(`^[1-9](?:(?:\.\d+)?[eE]\+|\.\d+E)\d{1,3}$`)
)

// defaultPrintfDigits is the number of significant digits that the format %e prints by default, in C and in most other
// languages. %g prints fewer.
const defaultPrintfDigits = 7

// printedForms returns the texts that common languages print for f, a float of 2^53 or more, such as 1e+21 and 1.0E21.
// It leaves out notations that drop digits. A text that is a 64-bit integer is returned both as a string and as an
// integer.
func printedForms(f float64) []Value {
	short := strconv.FormatFloat(f, 'e', -1, 64)
	full := strconv.FormatFloat(f, 'f', 0, 64)
	mantissa, exponent, _ := strings.Cut(short, "e+")
	javaMantissa := mantissa
	if !strings.Contains(javaMantissa, ".") {
		javaMantissa += ".0"
	}

	var list []Value
	for _, text := range []string{
		short, mantissa + "e" + exponent, javaMantissa + "E" + exponent, javaMantissa + "E+" + exponent,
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

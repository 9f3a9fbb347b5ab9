package revocation

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// spellValue returns the equivalent representations of a claim's value: an integer as a string, and the reverse. If the
// flag somebody is set (the claim names a user, client or tenant), it adds UUIDs in both cases, and NFC and NFD.
func spellValue(name string, v Value, somebody bool) []Value {
	switch i := knownIndex(name); {
	case (i == placeID || i == placeSession) && isUUID(v.s):
		// Some databases print UUIDs in upper case. A lower-case id gets no second record, because token and session
		// ids are the bulk of all revocations.
		if strings.ContainsAny(v.s, "ABCDEF") {
			return []Value{String(strings.ToLower(v.s))}
		}
		return nil
	case i == placeIssuer || i == placeID || i >= placeKey,
		v.kind == KindInt && (name == IAT || name == "exp" || name == authTime):
		return nil
	case v.kind == KindInt:
		return []Value{String(strconv.FormatInt(v.n, 10))}
	case v.kind != KindString || v.s == "":
		return nil
	}
	if n, exact, _ := printedNumber(v.s); exact { // such as "1.2e+01"; v stays too, as tokens may have that text
		return []Value{Int(n), String(strconv.FormatInt(n, 10))}
	}
	if v.s[0] <= '9' {
		if n := parseNumber(v.s); n.kind == KindInt && strconv.FormatInt(n.n, 10) == v.s {
			return []Value{n}
		}
	}
	switch {
	case !somebody:
		return nil
	case isUUID(v.s):
		return []Value{String(strings.ToLower(v.s)), String(strings.ToUpper(v.s))}
	case strings.ContainsFunc(v.s, func(r rune) bool { return r > unicode.MaxASCII }):
		return composed(v.s)
	}
	return nil
}

// composed returns s in the Unicode normal forms NFC (as typed) and NFD (as in file names on macOS).
func composed(s string) (list []Value) {
	for _, form := range []norm.Form{norm.NFC, norm.NFD} {
		if v := String(form.String(s)); v.names() && !slices.Contains(list, v) { // the other form may be too long
			list = append(list, v)
		}
	}
	return list
}

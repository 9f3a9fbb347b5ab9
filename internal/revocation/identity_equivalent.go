package revocation

import (
	"slices"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// equivalentForms returns the values that mean the same as v in the named claim, such as "1" for 1. A match compares
// types and bytes, so each of them needs a record of its own. The result may include v.
//
// An integer is equivalent to its decimal string, and the reverse. If namesUserClientOrTenant is set, because the claim
// names a user, client or tenant, a UUID is also equivalent in upper and lower case, and other text in the Unicode
// forms NFC and NFD.
func equivalentForms(name string, v Value, namesSomebody bool) []Value {
	switch i := knownIndex(name); {
	case (i == placeJTI || i == placeSession) && isUUID(v.s):
		// Some databases print UUIDs in upper case. A lower-case id gets no second record, because token and session
		// ids are the bulk of all revocations.
		if strings.ContainsAny(v.s, "ABCDEF") {
			return []Value{String(strings.ToLower(v.s))}
		}
		return nil
	case i == placeIssuer || i == placeJTI || i >= placeKID,
		v.kind == KindInt && (name == IAT || name == "exp" || name == authTime):
		return nil
	case v.kind == KindInt:
		return []Value{String(strconv.FormatInt(v.n, 10))}
	case v.kind != KindString || v.s == "":
		return nil
	}

	// v is a string. It may hold an integer, either printed as a float ("1.2e+01") or plainly ("12"). The caller also
	// revokes v itself, because tokens may have exactly that text.
	if n, exact, _ := parsePrintedNumber(v.s); exact {
		return []Value{Int(n), String(strconv.FormatInt(n, 10))}
	}
	if v.s[0] <= '9' {
		if n := parseNumber(v.s); n.kind == KindInt && strconv.FormatInt(n.n, 10) == v.s {
			return []Value{n}
		}
	}

	switch {
	case !namesSomebody:
		return nil
	case isUUID(v.s):
		return []Value{String(strings.ToLower(v.s)), String(strings.ToUpper(v.s))}
	case strings.ContainsFunc(v.s, func(r rune) bool { return r > unicode.MaxASCII }):
		return unicodeForms(v.s)
	}
	return nil
}

// unicodeForms returns s in the Unicode normal forms NFC (as typed) and NFD (as in file names on macOS). It leaves out
// a form that is too long for a match.
func unicodeForms(s string) (list []Value) {
	for _, form := range []norm.Form{norm.NFC, norm.NFD} {
		if v := String(form.String(s)); v.isID() && !slices.Contains(list, v) {
			list = append(list, v)
		}
	}
	return list
}

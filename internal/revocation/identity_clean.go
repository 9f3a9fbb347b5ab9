package revocation

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Clean extracts an id from a string that a person has typed or a program has passed on. name is a claim, such as jti,
// or a role, such as user, and appears in errors. The name "token" asks for a raw token instead of an id.
//
// Clean removes white space, quotes, "Bearer " and the characters that spreadsheets and mail programs put around an id.
// It finds a token inside a header, a cookie or JSON. It refuses input that cannot be an id, because the revocation
// would succeed and have no effect: an empty string, a whole token in place of an id, and the words that programs write
// for a missing value, such as undefined. Errors are *FieldError and do not contain the input.
func Clean(name, text string) (string, error) {
	if name != "token" && isClean(text) {
		return text, nil
	}
	return cleanSlow(name, text)
}

// CleanClaim is [Clean] for claims that hold ids. It returns the value of any other claim unchanged.
func CleanClaim(name, text string) (string, error) {
	_, rank := fallbackFor(name)
	switch i := knownIndex(name); {
	case rank != 0, i >= placeUser && i <= placeAZP, i == placeKID, i == placeIssuer && text != "":
		// A fallback claim; sub, jti, sid, client_id, tenant_id or azp; the key id; or iss, which alone may be empty.
		return Clean(name, text)
	}
	return text, nil
}

// isClean reports whether text is plainly an id that needs no cleaning. It may be false for such an id, but is never
// true for text that cleanSlow would change or refuse. Without this shortcut, cleaning takes a third of the time of a
// request in a bulk load.
func isClean(text string) bool {
	for _, c := range []byte(text) {
		if !isIDByte[c] {
			return false
		}
	}
	return text != "" && len(text) <= MaxValueBytes && !slices.Contains(nullWords, text) &&
		!strings.EqualFold(text, "Bearer") && !strings.HasSuffix(text, ".0") &&
		!strings.HasPrefix(text, "mailto:") && !strings.Contains(text, "ey") // "ey" may be the start of a JWT
}

// isIDByte is true for the bytes that occur in ordinary ids, issuers and e-mail addresses.
var isIDByte = func() (in [256]bool) {
	for c := range rune(utf8.RuneSelf) {
		in[c] = isTokenChar(c) || strings.ContainsRune(":/@|", c)
	}
	return in
}()

// cleanSlow does the work of [Clean] for any input, without the shortcut isClean.
func cleanSlow(name, text string) (string, error) {
	refuse := func(kind, valueKind, limit string) (string, error) {
		return "", &FieldError{Field: name, Kind: kind, ValueKind: valueKind, Limit: limit}
	}
	if !utf8.ValidString(text) {
		return refuse("malformed", "string", "must be valid UTF-8")
	}

	// Strip what surrounds the id or token.
	id := trimQuotesAndBearer(text)
	wantsToken := name == "token"
	if wantsToken {
		var several bool
		id, several = extractToken(id)
		if several {
			return refuse("malformed", "string", "must be one token, but the string has several")
		}
	} else {
		id = stripDecorations(id)
	}

	// Refuse the result if it cannot be what the caller meant.
	switch {
	case id == "":
		return refuse("missing", "string", "must not be empty")
	case slices.Contains(nullWords, id) || isTemplateVariable(id):
		return refuse("malformed", "string",
			"this is what a program writes for a missing value: check where the value comes from")
	case wantsToken:
		return id, nil
	case isShortenedNumber(id):
		return refuse("malformed", "string", "a spreadsheet has shortened this number and lost its last digits: "+
			"format the column as text before you save the list")
	case id != text && dropsAddress(text, id):
		return refuse("malformed", "string", "must be one id, but the string has several e-mail addresses")
	case containsJWT(id):
		return refuse("malformed", "token", "must be an id, but this is a whole token: pass it as the token")
	case len(id) > MaxValueBytes:
		return refuse("too_large", "string", "at most 512 bytes")
	case strings.ContainsFunc(id, unicode.IsControl):
		return refuse("malformed", "string",
			"must be one id, but the string has a line break or another control character")
	}
	return id, nil
}

// mailAddress matches an e-mail address, or a quoted display name with the < behind it.
var mailAddress = regexp.MustCompile(`"[^"<]*" *<|[\pL\d_.+-]+@[\pL\d_.-]+`)

// dropsAddress reports whether text has an e-mail address that id, its cleaned form, has lost. net/mail cannot tell: it
// rejects both Outlook's lists with semicolons and its single ann@example.com <ann@example.com>.
func dropsAddress(text, id string) bool {
	kept := mailAddress.FindAllString(strings.ToLower(id), -1)
	return slices.ContainsFunc(mailAddress.FindAllString(strings.ToLower(text), -1), func(found string) bool {
		return found[0] != '"' && !slices.Contains(kept, found)
	})
}

// nullWords lists how JavaScript, Python and Go print a missing value.
var nullWords = []string{
	"undefined", "null", "NaN", "[object Object]", "[object Undefined]", "[object Null]",
	"None", "<nil>", "%!s(<nil>)", "(null)",
}

// isTemplateVariable reports whether id is a variable that was not filled in, such as ${USER_ID} or {{ user.id }}.
func isTemplateVariable(id string) bool {
	return strings.HasPrefix(id, "${") && strings.HasSuffix(id, "}") ||
		strings.HasPrefix(id, "{{") && strings.HasSuffix(id, "}}")
}

// isShortenedNumber reports whether id is a long number as spreadsheets display it, such as 1.23457E+15.
func isShortenedNumber(id string) bool {
	mantissa, exponent, ok := strings.Cut(id, "E+")
	first, rest, _ := strings.Cut(mantissa, ".")
	onlyDigits := func(s string) bool { return strings.Trim(s, "0123456789") == "" }
	return ok && len(first) == 1 && len(exponent) == 2 && onlyDigits(first+rest+exponent)
}

const bearerPrefix = "Bearer "

// trimQuotesAndBearer strips white space, quotes and "Bearer " from around an id, however they are nested.
func trimQuotesAndBearer(s string) string {
	for {
		before := s
		s = strings.TrimFunc(s, isSpaceOrInvisible)
		if len(s) >= len(bearerPrefix) && strings.EqualFold(s[:len(bearerPrefix)], bearerPrefix) {
			s = s[len(bearerPrefix):]
		} else if strings.EqualFold(s, strings.TrimSpace(bearerPrefix)) {
			s = "" // a header without a token
		}

		// Each string is an opening quote followed by its closing quote.
		for _, quotes := range [...]string{
			`""`, `''`, "``", "“”", "‘’", "„“", "„”", "‚‘", "«»", "»«", "‹›", "››", "””",
		} {
			open, size := utf8.DecodeRuneInString(quotes)
			if rest, ok := strings.CutPrefix(s, string(open)); ok {
				if inner, ok := strings.CutSuffix(rest, quotes[size:]); ok {
					s = inner
				}
			}
		}

		if s == before {
			return s
		}
	}
}

// isSpaceOrInvisible reports whether r is white space or invisible. Spreadsheets, web pages and mail programs leave
// invisible characters in copied text.
func isSpaceOrInvisible(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

// stripDecorations strips what other programs add to an id: ="0042", '0042 and 42.0 from spreadsheets, Ann
// <ann@example.com> and mailto: from mail programs, and the trailing separator of a list. It repeats until nothing
// changes, because decorations can be nested.
func stripDecorations(id string) string {
	for {
		before := id
		id = trimQuotesAndBearer(strings.TrimRight(id, ",;"))

		// Undo the changes of spreadsheets.
		if rest, ok := strings.CutPrefix(id, `="`); ok && strings.HasSuffix(rest, `"`) {
			id = rest[:len(rest)-1]
		}
		if rest, ok := strings.CutPrefix(id, "'"); ok && allDigits(rest) {
			id = rest
		}
		if rest, ok := strings.CutSuffix(id, ".0"); ok && allDigits(rest) {
			id = rest
		}

		// Undo the changes of mail programs.
		if at := strings.LastIndexByte(id, '<'); at >= 0 && id[len(id)-1] == '>' && strings.Contains(id[at:], "@") {
			id = id[at+1 : len(id)-1]
		}
		if rest, ok := strings.CutPrefix(id, "mailto:"); ok && strings.Contains(rest, "@") {
			id = rest
		}

		// Typographic hyphens and invisible characters are mended only in a UUID. Other ids may really have them.
		if uuid := strings.Map(undoTypography, id); isUUID(uuid) {
			id = uuid
		}

		if id == before {
			return id
		}
	}
}

// undoTypography is a mapping for [strings.Map] that turns typographic hyphens into plain ones and removes invisible
// characters.
func undoTypography(r rune) rune {
	switch {
	case r == '\u2010' || r == '\u2011' || r == '\u2013' || r == '\u2212':
		return '-'
	case unicode.Is(unicode.Cf, r):
		return -1
	}
	return r
}

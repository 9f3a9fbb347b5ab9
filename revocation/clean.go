package revocation

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Clean returns the id inside a text that somebody has typed or a program has passed on. name is the name of a claim, such as jti, or of a role, such as user.
// It appears in errors. The name "token" stands for a signed token.
//
// Clean removes white space, quotes, "Bearer " and the marks that spreadsheets and mail programs put around an id. It finds a token inside a header, a cookie
// or JSON. It refuses texts that name nobody, because a revocation of them would be accepted and have no effect: an empty text, a whole token in the place of
// an id, and the words that programs write for a missing value, such as undefined. Errors are *FieldError and do not contain the text.
func Clean(name, text string) (string, error) {
	if name != "token" && tidy(text) {
		return text, nil
	}
	return clean(name, text)
}

// inID marks the bytes of ordinary ids, issuers and mail addresses.
var inID = func() (in [256]bool) {
	for c := range rune(utf8.RuneSelf) {
		in[c] = inToken(c) || strings.ContainsRune(":/@|", c)
	}
	return in
}()

// tidy recognises most ids that clean would return unchanged. Without it, cleaning takes a third of a request in a bulk load.
func tidy(text string) bool {
	for _, c := range []byte(text) {
		if !inID[c] {
			return false
		}
	}
	return text != "" && len(text) <= MaxValueBytes && !slices.Contains(nobody, text) && !strings.EqualFold(text, "Bearer") &&
		!strings.HasSuffix(text, ".0") && !strings.HasPrefix(text, "mailto:") && !strings.Contains(text, "ey")
}

func clean(name, text string) (string, error) {
	refuse := func(kind, what, limit string) (string, error) {
		return "", &FieldError{Field: name, Kind: kind, ValueKind: what, Limit: limit}
	}
	if !utf8.ValidString(text) {
		return refuse("malformed", "string", "must be valid UTF-8")
	}
	id := bare(text)
	isToken := name == "token"
	if isToken {
		var several bool
		if id, several = onlyToken(id); several {
			return refuse("malformed", "string", "must be one token, but the text has several")
		}
	} else {
		id = plain(id)
	}
	switch {
	case id == "":
		return refuse("missing", "string", "must not be empty")
	case slices.Contains(nobody, id) || template(id):
		return refuse("malformed", "string", "this is what a program writes for a missing value: check where the value comes from")
	case isToken:
		return id, nil
	case shortened(id):
		return refuse("malformed", "string", "a spreadsheet has shortened this number and lost its last digits: format the column as text before you save the list")
	case holdsToken(id):
		return refuse("malformed", "token", "must be an id, but this is a whole token: pass it as the token")
	case len(id) > MaxValueBytes:
		return refuse("too_large", "string", "at most 512 bytes")
	case strings.ContainsFunc(id, unicode.IsControl):
		return refuse("malformed", "string", "must be one id, but the text has a line break or another control character")
	}
	return id, nil
}

// CleanClaim is [Clean] for claims that hold ids. It returns the text of other claims unchanged.
func CleanClaim(name, text string) (string, error) {
	_, rank := standIn(name)
	switch i := knownIndex(name); {
	case rank != 0, i >= placeUser && i <= placeParty, i == placeKey, i == placeIssuer && text != "":
		return Clean(name, text)
	}
	return text, nil
}

// nobody lists what JavaScript, Python and Go write for a missing value.
var nobody = []string{"undefined", "null", "NaN", "[object Object]", "[object Undefined]", "[object Null]", "None", "<nil>", "%!s(<nil>)", "(null)"}

// template recognises a variable that was not filled in, such as ${USER_ID} or {{ user.id }}.
func template(id string) bool {
	return strings.HasPrefix(id, "${") && strings.HasSuffix(id, "}") || strings.HasPrefix(id, "{{") && strings.HasSuffix(id, "}}")
}

// shortened recognises the way spreadsheets display long numbers, such as 1.23457E+15.
func shortened(id string) bool {
	digits, exponent, ok := strings.Cut(id, "E+")
	first, rest, _ := strings.Cut(digits, ".")
	number := func(s string) bool { return strings.Trim(s, "0123456789") == "" }
	return ok && len(first) == 1 && len(exponent) == 2 && number(first+rest+exponent)
}

// blank reports whether a character is white space or invisible. Spreadsheets, web pages and mail programs leave invisible marks.
func blank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }

const scheme = "Bearer "

// bare removes everything around an id, in whatever order it was added.
func bare(s string) string {
	for {
		before := s
		s = strings.TrimFunc(s, blank)
		if len(s) >= len(scheme) && strings.EqualFold(s[:len(scheme)], scheme) {
			s = s[len(scheme):]
		} else if strings.EqualFold(s, strings.TrimSpace(scheme)) {
			s = "" // a header without a token
		}
		for _, quotes := range [...]string{`""`, `''`, "``", "“”", "‘’", "„“", "„”", "‚‘", "«»", "»«", "‹›", "››", "””"} {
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

// plain removes what programs write around an id. ="0042" and '0042 keep a spreadsheet from reading a number, and a column with gaps yields 42.0. A mail
// program writes Ann <ann@example.com>. A list leaves its separator.
func plain(id string) string {
	for {
		before := id
		id = bare(strings.TrimRight(id, ",;"))
		if rest, ok := strings.CutPrefix(id, `="`); ok && strings.HasSuffix(rest, `"`) {
			id = rest[:len(rest)-1]
		}
		if rest, ok := strings.CutPrefix(id, "'"); ok && digits(rest) {
			id = rest
		}
		if rest, ok := strings.CutSuffix(id, ".0"); ok && digits(rest) {
			id = rest
		}
		if at := strings.LastIndexByte(id, '<'); at >= 0 && id[len(id)-1] == '>' && strings.Contains(id[at:], "@") {
			id = id[at+1 : len(id)-1]
		}
		if rest, ok := strings.CutPrefix(id, "mailto:"); ok && strings.Contains(rest, "@") {
			id = rest
		}
		if uuid := strings.Map(ascii, id); isUUID(uuid) {
			id = uuid
		}
		if id == before {
			return id
		}
	}
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// ascii turns typographic hyphens into plain ones and removes invisible characters.
func ascii(r rune) rune {
	switch {
	case r == '\u2010' || r == '\u2011' || r == '\u2013' || r == '\u2212':
		return '-'
	case unicode.Is(unicode.Cf, r):
		return -1
	}
	return r
}

// onlyToken returns the token in a text. A terminal or a mail program may have broken it into lines.
func onlyToken(text string) (token string, several bool) {
	joined := bare(strings.Join(strings.FieldsFunc(text, blank), ""))
	if strings.HasPrefix(joined, "ey") && strings.Count(joined, ".") == 2 && !strings.ContainsFunc(joined, func(r rune) bool { return !inToken(r) }) {
		return joined, false
	}
	for _, text := range [...]string{text, joined} {
		if token, several = signedIn(text); token != "" || several {
			return token, several
		}
	}
	return joined, false // an opaque token
}

// signedIn returns the signed token in a text, such as a header, a cookie, an address or JSON. A mail program may have put a sign before each line. If there is
// no token, or more than one, found is empty.
func signedIn(text string) (found string, several bool) {
	text = strings.Map(ascii, text)
	for from := 0; ; {
		at := strings.Index(text[from:], "ey") // {" in base64, the start of a JSON header
		if at < 0 {
			return found, false
		}
		at += from
		escaped := at >= 3 && text[at-3] == '%' // such as the blank in Bearer%20, which cookies have
		if at > 0 && inToken(rune(text[at-1])) && !escaped {
			from = at + 2
			continue
		}
		one, size := tokenAt(text[at:])
		from = at + size
		if one == "" {
			continue
		}
		if found != "" && found != one {
			return "", true
		}
		found = one
	}
}

// tokenAt returns the token at the start of a text, and the number of bytes that it takes there.
func tokenAt(text string) (token string, size int) {
	var b strings.Builder
	dots := 0
scan:
	for size < len(text) {
		rest := text[size:]
		switch c := rune(rest[0]); {
		case inToken(c):
			if c == '.' {
				dots++
			}
			b.WriteByte(rest[0])
			size++
		case unicode.IsSpace(c) || (c == '=' || c == '\\') && len(rest) > 1 && (rest[1] == '\n' || rest[1] == '\r'):
			next := strings.TrimLeft(rest[1:], " \t\r\n>")
			if dots >= 2 && strings.HasPrefix(next, "ey") || !strings.ContainsAny(rest[:len(rest)-len(next)], "\r\n") {
				break scan // another token follows, or other words
			}
			size = len(text) - len(next)
		default:
			break scan
		}
	}
	token = b.String()
	if dots == 3 || dots == 5 { // the last dot ends a sentence
		if sentence, ok := strings.CutSuffix(token, "."); ok {
			token, dots = sentence, dots-1
		}
	}
	header, _, _ := strings.Cut(token, ".")
	if b, err := base64.RawURLEncoding.DecodeString(header); err != nil || !json.Valid(b) || dots != 2 && dots != 4 { // an encrypted token has four dots
		return "", max(size, 2)
	}
	return token, size
}

func inToken(c rune) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.'
}

// holdsToken reports whether a text that should be an id is or contains a token.
func holdsToken(id string) bool {
	found, several := signedIn(id)
	return found != "" || several
}

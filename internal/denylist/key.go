package denylist

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
	"unicode"
)

// Keys finds the token or the user that a denylist key names. Its zero value recognises the keys that most applications
// write, and accepts no others: sessions and caches are often kept in the same Redis. A Keys may be used concurrently.
type Keys struct {
	layouts, setLayouts []layout
	acceptBareIDs       bool // the pattern "{jti}" was configured: any key without a colon is a token id
}

// Name is the part of a key that names a token or a user. It shares the memory of the key.
type Name struct {
	Prefix []byte // the bytes before the id
	ID     []byte // the jti, a whole JWT, or the user
	JWT    bool
	// User is true if ID is a user id. The key's value is then a time, and the user's older tokens are revoked.
	User    bool
	Neutral bool // nothing marks the key as part of a denylist: no word such as "revoked", no --redis-key pattern
}

// NewKeys returns a Keys that also recognises the given layouts, such as app:{jti}, revoked:*:{jti}, out:{user} or
// tokens{set}. A star is a wildcard. Neither a star nor an id matches a colon.
func NewKeys(layouts ...string) (*Keys, error) {
	k := &Keys{}
	for _, text := range layouts {
		text = strings.TrimSpace(text)
		if text == tokenPlaceholder {
			k.acceptBareIDs = true
			continue
		}
		l, err := parseLayout(string(stripLibraryPrefix([]byte(text))))
		if err != nil {
			return nil, err
		}
		if l.placeholder == setPlaceholder {
			k.setLayouts = append(k.setLayouts, l)
		} else {
			k.layouts = append(k.layouts, l)
		}
	}
	return k, nil
}

// Find returns the token or the user that a key names. ok is false if the key names neither. A JWT is found anywhere in
// a key, by its form alone: the caller must verify it. Find allocates nothing unless the key has a JWT.
func (k *Keys) Find(key []byte) (name Name, ok bool) {
	text := stripLibraryPrefix(key)
	from, to, isJWT := findJWT(text)
	name.JWT = isJWT
	if isJWT {
		w := scanWords(text[:from])
		_, _, l := k.matchLayout(text)
		named := l != nil && l.placeholder == tokenPlaceholder || k.acceptBareIDs && from == 0
		name.Neutral = !named && !w.has(wordRevoked)
		ok = (!name.Neutral || !w.has(wordNotToken|wordActive)) && !hasOtherJWT(text, from, to)
	} else {
		from, to, ok = k.findID(text, &name)
	}
	if !ok {
		return Name{}, false
	}

	name.Prefix = key[:len(key)-len(text)+from]
	name.ID = text[from:to]
	return name, true
}

// MayNameSession reports whether the id that [Keys.Find] has taken for a jti may be a session's instead, as in
// session:revoked:7. The key cannot tell, so setting it revokes both. A layout of --redis-key settles the question.
func (k *Keys) MayNameSession(key []byte, name *Name) bool {
	words := scanWords(stripLibraryPrefix(name.Prefix))
	if name.JWT || name.User || !words.has(wordSession) || words.has(wordJWT) {
		return false
	}
	_, _, l := k.matchLayout(stripLibraryPrefix(key))
	return l == nil
}

// matchLayout returns the first configured layout that matches a key, and the position of the id. l is nil if none
// matches.
func (k *Keys) matchLayout(text []byte) (from, to int, l *layout) {
	for i := range k.layouts {
		if from, to, ok := k.layouts[i].match(text); ok {
			return from, to, &k.layouts[i]
		}
	}
	return 0, 0, nil
}

// findID returns the position of the id in a key without a JWT, and sets name.User and name.Neutral. A configured
// layout takes precedence over the heuristics.
func (k *Keys) findID(text []byte, name *Name) (from, to int, ok bool) {
	from, to, l := k.matchLayout(text)
	if l != nil {
		name.User = l.placeholder == userPlaceholder
		return from, to, true
	}

	// A UUID is an id if it is the whole key, or if it follows words such as "blacklist".
	from, to, ok = findUUID(text)
	switch {
	case ok && from == 0 && to == len(text):
		name.Neutral = !k.acceptBareIDs
		return from, to, true
	case ok && scanWords(text[:from]).namesToken(true):
		if isLabelSuffix(text[to:]) {
			return from, to, true
		}
		from, to, name.User = findUser(text)
		return from, to, name.User
	}

	// Any other id is recognised only by the words around it.
	from = idAfterWords(text)
	if from > 0 {
		return from, len(text), true
	}
	from, to, name.User = findUser(text)
	if name.User {
		return from, to, true
	}
	return 0, len(text), k.acceptBareIDs && len(text) > 0 && bytes.IndexByte(text, ':') < 0
}

// IsSet reports whether a key can be a set of revoked tokens, such as blacklisted_tokens.
func (k *Keys) IsSet(key []byte) bool {
	text := stripLibraryPrefix(key)
	for i := range k.setLayouts {
		if _, _, ok := k.setLayouts[i].match(text); ok {
			return true
		}
	}

	w := scanWords(text)
	return w.has(wordRevoked) && !w.has(wordNotToken) && !w.unknownAfterRevoked
}

// Member returns the token that a member of a denylist set names: a JWT, or else a jti.
func Member(member []byte) (name Name, ok bool) {
	text := member
	if bytes.HasPrefix(text, []byte(javaMagic)) {
		text = stripLibraryPrefix(text)
	}
	if from, to, isJWT := findJWT(text); isJWT {
		return Name{ID: text[from:to], JWT: true}, !hasOtherJWT(text, from, to)
	}
	return Name{ID: text}, len(text) > 0
}

// Members returns the tokens that the members of a set name. Errors are of type [Error].
func (k *Keys) Members(key []byte, members [][]byte) (names []Name, err error) {
	if !k.IsSet(key) {
		return nil, unknownSetError(key)
	}
	for _, m := range members {
		name, ok := Member(m)
		if !ok {
			return nil, errInvalidMember
		}
		names = append(names, name)
	}
	return names, nil
}

// hasOtherJWT reports whether text has a second JWT outside of text[from:to]. Such a key is refused, because the
// verdict on one token would be taken for both.
func hasOtherJWT(text []byte, from, to int) bool {
	_, _, before := findJWT(bytes.TrimRight(text[:from], "."))
	_, _, behind := findJWT(text[to:])
	return before || behind
}

// stripLibraryPrefix returns a key as the application wrote it, without the prefix that a library adds: the Java string
// header of Spring's default serializer, or Django's cache version, as in :1:blacklist:7.
func stripLibraryPrefix(key []byte) []byte {
	const java = "\xac\xed\x00\x05t" // begins a serialized Java string, and is followed by a 2-byte length
	if len(key) >= len(java)+2 && string(key[:len(java)]) == java {
		key = key[len(java)+2:]
	}

	if len(key) == 0 || key[0] != ':' {
		return key
	}
	at := 1
	for at < len(key) && isDigit(key[at]) {
		at++
	}
	if at > 1 && at < len(key) && key[at] == ':' {
		return key[at+1:]
	}
	return key
}

// maxJWTCandidates bounds the work of findJWT: it tries at most this many places that begin like a JWT. Real keys
// hardly ever have two.
const maxJWTCandidates = 8

// findJWT returns the position of the first JWT. Separators do not show where it begins, because a JWT can both follow
// and contain an underscore. So findJWT looks for a valid JOSE header.
func findJWT(text []byte) (from, to int, ok bool) {
	dot := -1
	tries := 0
	for at := 0; tries < maxJWTCandidates && at < len(text); at++ {
		// A JWT header that begins at text[at] would end at the next '.'. Find that dot, unless it is known already.
		if dot < at {
			next := bytes.IndexByte(text[at:], '.')
			if next < 0 {
				break
			}
			dot = at + next
		}

		e := bytes.IndexByte(text[at:dot], 'e')
		if e < 0 {
			at = dot
			continue
		}
		at += e
		// A header is a JSON object, so its base64 form begins with "ey" or, if a tab or newline follows the brace,
		// with "ew".
		if text[at+1] != 'y' && text[at+1] != 'w' {
			continue
		}

		// A JWT has exactly three parts, and its signature is not empty.
		tries++
		header := text[at:dot]
		payload := base64End(text, dot+1)
		if payload == len(text) || text[payload] != '.' {
			continue
		}
		end := base64End(text, payload+1)
		if end > payload+1 && (end == len(text) || text[end] != '.') && isJOSEHeader(header) {
			return at, end, true
		}
	}
	return 0, 0, false
}

// base64End returns the end of the run of base64url characters that begins at text[at].
func base64End(text []byte, at int) int {
	for at < len(text) && (isLetter(text[at]) || isDigit(text[at]) || text[at] == '-' || text[at] == '_') {
		at++
	}
	return at
}

// isJOSEHeader reports whether text is a JOSE header: a JSON object with alg, in base64url.
func isJOSEHeader(text []byte) bool {
	b := make([]byte, base64.RawURLEncoding.DecodedLen(len(text)))
	if _, err := base64.RawURLEncoding.Decode(b, text); err != nil {
		return false
	}
	var header struct{ Alg json.RawMessage }
	return json.Unmarshal(b, &header) == nil && header.Alg != nil
}

// isLabelSuffix reports whether text, the rest of a key after a UUID, is empty or only a word such as ":access". Only
// then can the UUID be taken for the token id: in blacklist:UUID:abc, the UUID may be a user and abc the token.
func isLabelSuffix(text []byte) bool {
	text = bytes.TrimFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	c := classOf(text)
	return len(text) == 0 || c&(wordToken|wordRevoked) != 0 && c&wordNotToken == 0
}

const uuidLength = 36

// findUUID returns the position of the last UUID. It includes the prefix of a Keycloak token id: six letters and a
// colon, such as onrtac:, which say how the token was issued.
func findUUID(text []byte) (from, to int, ok bool) {
	for from = len(text) - uuidLength; from >= 0; from-- {
		to = from + uuidLength
		if !isUUID(text[from:to]) || from > 0 && isAlphanumeric(text[from-1]) || to < len(text) && isAlphanumeric(text[to]) {
			continue
		}
		if at := from - len("onrtac:"); at >= 0 && text[from-1] == ':' && (at == 0 || !isAlphanumeric(text[at-1])) {
			switch string(text[at : at+4]) {
			case "onrt", "onlt", "ofrt", "oflt", "trrt", "trlt", "ntrt", "ntlt", "ftrt", "ftlt":
				from = at
			}
		}
		return from, to, true
	}
	return 0, 0, false
}

// isUUID reports whether text, which must have uuidLength bytes, is a UUID.
func isUUID(text []byte) bool {
	if text[8] != '-' || text[13] != '-' || text[18] != '-' || text[23] != '-' {
		return false
	}

	digits := 0
	for _, c := range text {
		if isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'f' {
			digits++
		}
	}
	return digits == uuidLength-4
}

// maxSeparators is how many underscores of a key may precede the id, as in
// laravel_database_laravel_cache_jwt_blacklist_7.
const maxSeparators = 8

// idAfterWords returns the offset of the id in keys such as blacklist:7 and revoked_token_7, or 0 if it finds none. It
// rejects keys like blacklist:abc:mobile, which need a --redis-key pattern: the unknown segment "abc" could be the id,
// and "mobile" the same for many tokens.
func idAfterWords(text []byte) int {
	if colon := bytes.LastIndexByte(text, ':'); colon >= 0 {
		id := text[colon+1:]
		before := scanWords(text[:colon])
		switch {
		case len(id) > 0 && classOf(id) == 0 && before.namesToken(false):
			return colon + 1
		// The part before the colon may just name the application, as in laravel_cache:jwt_blacklist_7. Search the last
		// segment on its own.
		case !before.has(wordRevoked | wordNotToken):
			if from := idAfterWords(id); from > 0 {
				return colon + 1 + from
			}
		}
		return 0
	}

	// Without a colon, the id begins at the first unknown word after those that say "revoked".
	from := 0
	for range maxSeparators + 1 {
		word := text[from:]
		next := bytes.IndexAny(word, "_-.")
		if next >= 0 {
			word = word[:next]
		}
		if from > 0 && scanWords(text[:from]).namesToken(false) {
			c := classOf(word)
			if len(word) < minWordLen && next >= 0 || bytes.ContainsFunc(word, unicode.IsUpper) {
				// A very short word, or one with capitals, is probably part of a random id. Treat it as unknown.
				c = 0
			}
			switch {
			case c == 0 && len(text) > from:
				return from
			case c&wordToken == 0:
				return 0
			}
		}

		if next < 0 {
			return 0
		}
		from += next + 1
	}
	return 0
}

func isDigit(c byte) bool        { return '0' <= c && c <= '9' }
func isLetter(c byte) bool       { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isAlphanumeric(c byte) bool { return isDigit(c) || isLetter(c) }

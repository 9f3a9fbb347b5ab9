package denylist

import "bytes"

// wordClass is a set of flags that says what a word in a key, such as "blacklist" or "user", implies about the id.
type wordClass uint16

const (
	wordRevoked   wordClass = 1 << iota // the id is revoked
	wordToken                           // the id names a token
	wordNotToken                        // the id names something else, such as a user
	wordActive                          // the key belongs to an allowlist, a cache or a session store
	wordUser                            // refines wordNotToken: the id names a user
	wordCutoff                          // refines wordNotToken: the value is a time, and older tokens are revoked
	wordUnrelated                       // refines wordNotToken: the word is about neither a user nor a time
	wordTime                            // refines wordNotToken: the value says when something happened
	wordSession                         // refines wordUnrelated: the word is about a session
	wordJWT                             // refines wordToken: the word is about no other thing
)

// classOfWord returns the class of a lower-case word, or 0 if the word is unknown.
func classOfWord(word []byte) wordClass {
	switch string(word) {
	case "blacklist", "bl", "revoked", "denylist", "blocklist", "logout", "blacklisted", "blocklisted", "denylisted", "blacklists", "deny", "denied", "revoke", "revocation", "revocations",
		"logouts", "loggedout", "signout", "signedout", "invalid", "invalidated":
		return wordRevoked
	case "token", "tokens", "jwt", "jwts", "jti", "jtis", "jid":
		return wordToken | wordJWT
	case "id", "ids", "access", "auth", "list", "set":
		return wordToken
	case "refresh":
		return wordToken | wordActive // without a word such as "revoked", it usually marks a list of valid tokens
	case "user", "users", "uid", "userid", "sub", "username", "account", "accounts", "member", "members":
		return wordNotToken | wordUser
	case "before", "after", "since", "cutoff", "all", "everywhere":
		return wordNotToken | wordCutoff
	case "at", "time", "timestamp", "last", "updated":
		return wordNotToken | wordTime
	case "client", "clients", "tenant", "tenants", "device", "devices", "ip", "ips", "email", "emails",
		"phone", "domain", "domains", "host", "url", "by", "count", "counter", "total", "size", "reason", "attempts", "version":
		return wordNotToken | wordUnrelated
	case "session", "sessions", "sess", "sid":
		return wordNotToken | wordUnrelated | wordActive | wordSession
	case "cache", "cached", "whitelist", "whitelisted", "allowlist", "allowlisted", "allow", "allowed", "valid", "active", "login":
		return wordActive
	}
	return 0
}

// minWordLen is the minimum length of a word that is recognised inside a longer string. Shorter ones occur by chance.
const minWordLen = 3

// maxWordLen is the length of the longest string that classOf examines.
const maxWordLen = 32

// classOf returns the class of a string that is one known word or two, such as logged_out, ipBlacklist or
// revokedtokens. It ignores case, underscores and hyphens. It returns 0 for any other string.
func classOf(text []byte) wordClass {
	if len(text) > maxWordLen {
		return 0
	}

	var buf [maxWordLen]byte
	word := buf[:0]
	for _, c := range text {
		switch {
		case isLetter(c):
			word = append(word, c|0x20)
		case c != '_' && c != '-':
			return 0
		}
	}

	if c := classOfWord(word); c != 0 {
		return c
	}
	for at := minWordLen; at <= len(word)-minWordLen; at++ {
		if first, second := classOfWord(word[:at]), classOfWord(word[at:]); first != 0 && second != 0 {
			return first | second
		}
	}
	return 0
}

// prefixWords summarizes the words in the part of a key that precedes the id.
type prefixWords struct {
	// classes combines the classes of all words. lastSegmentClasses combines those in the last colon-separated segment.
	classes, lastSegmentClasses wordClass
	unknownAfterRevoked         bool // unrecognised text follows a word such as "blacklist" (wordRevoked)
	hasUnknown                  bool // the prefix has something other than known words
}

func (w prefixWords) has(c wordClass) bool { return w.classes&c != 0 }

// namesToken reports whether the words, as in blacklist:jti:, imply that the id after them is a revoked token's.
// certain means that the id is recognisable by itself, as a UUID is, so unrecognised text may precede it.
func (w prefixWords) namesToken(certain bool) bool {
	return w.has(wordRevoked) && w.lastSegmentClasses&wordNotToken == 0 && !w.has(wordCutoff) &&
		(certain || !w.unknownAfterRevoked)
}

// maxPrefixLen is the length of the longest prefix that scanWords examines.
const maxPrefixLen = 256

// scanWords splits the prefix of a key into words and classifies them.
func scanWords(text []byte) (w prefixWords) {
	if len(text) > maxPrefixLen {
		return prefixWords{hasUnknown: true}
	}

	unknown := -1 // the offset of the previous word if that was not recognised
	colon := false
	for at := 0; at < len(text); {
		c := text[at]
		if c == ':' {
			colon = true
			at++
			continue
		}
		if colon {
			w.lastSegmentClasses = 0
			colon = false
		}
		if !isLetter(c) {
			if c != '_' && c != '-' && c != '.' {
				w.unknownAfterRevoked = w.unknownAfterRevoked || w.has(wordRevoked)
				w.hasUnknown = true
			}
			at++
			continue
		}

		end := at + 1
		// CamelCase starts a new word.
		for end < len(text) && isLetter(text[end]) && (text[end] >= 'a' || text[end-1] < 'a') {
			end++
		}

		// Classify the word, together with the previous one if that was not recognised.
		found := classOf(text[at:end])
		if unknown >= 0 {
			if both := classOf(text[unknown:end]); both != 0 { // such as black_list
				found = both
			} else {
				w.hasUnknown = true
			}
		}

		w.unknownAfterRevoked = w.unknownAfterRevoked || found == 0 && w.has(wordRevoked)
		w.classes |= found
		w.lastSegmentClasses |= found
		unknown = -1
		if found == 0 {
			unknown = at
		}
		at = end
	}

	w.hasUnknown = w.hasUnknown || unknown >= 0
	return w
}

// Purpose returns the leading words of a key, such as session: for session:7, or "" if there are none. They show what
// the key is for without identifying anybody. revoked reports whether the key seems to belong to a denylist, even if
// Find finds no token in it.
func Purpose(key []byte) (words string, revoked bool) {
	text := stripLibraryPrefix(key)
	revoked = scanWords(text[:min(len(text), maxPrefixLen)]).has(wordRevoked)
	if classOf(text) != 0 {
		return string(text), revoked
	}

	end := bytes.IndexByte(text, ':') + 1
	if end == 0 {
		end = bytes.IndexAny(text, "_-.") + 1
	}
	for _, c := range text[:end] {
		if !isLetter(c) && bytes.IndexByte([]byte(":_-.{}"), c) < 0 || end > maxWordLen {
			return "", revoked
		}
	}
	return string(text[:end]), revoked
}

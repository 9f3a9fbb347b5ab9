package redis

import "bytes"

// class says what a word in front of an id means.
type class uint8

const (
	denies  class = 1 << iota // what follows is revoked
	token                     // it is a token
	other                     // it is something else, such as a user
	keeps                     // it is allowed, or a copy of what is stored elsewhere
	user                      // with other: it is a user
	cutoff                    // with other: the value says up to when all tokens are revoked
	foreign                   // with other: it is neither a user nor a time
	moment                    // with other: the value says when something happened
)

// classOfWord knows the words of small letters. Unknown ones are 0.
func classOfWord(word []byte) class {
	switch string(word) {
	case "blacklist", "bl", "revoked", "denylist", "blocklist", "logout", "blacklisted", "blocklisted", "denylisted", "blacklists", "deny", "denied", "revoke", "revocation", "revocations",
		"logouts", "loggedout", "signout", "signedout", "invalid", "invalidated":
		return denies
	case "token", "tokens", "jwt", "jwts", "jti", "jtis", "jid", "id", "ids", "access", "auth", "list", "set":
		return token
	case "refresh":
		return token | keeps // alone it is mostly a list of tokens in use
	case "user", "users", "uid", "userid", "sub", "username", "account", "accounts", "member", "members":
		return other | user
	case "before", "after", "since", "cutoff", "all", "everywhere":
		return other | cutoff
	case "at", "time", "timestamp", "last", "updated":
		return other | moment
	case "client", "clients", "tenant", "tenants", "device", "devices", "ip", "ips", "email", "emails",
		"phone", "domain", "domains", "host", "url", "by", "count", "counter", "total", "size", "reason", "attempts", "version":
		return other | foreign
	case "session", "sessions", "sess", "sid":
		return other | foreign | keeps
	case "cache", "cached", "whitelist", "whitelisted", "allowlist", "allowlisted", "allow", "allowed", "valid", "active", "login":
		return keeps
	}
	return 0
}

// shortest is the length of words that are recognised within other text, of which shorter ones are often a part.
const shortest = 3

// maxWord is the length of the longest text that can consist of known words.
const maxWord = 32

// classOf returns the classes of a text such as logged_out, ipBlacklist or revokedtokens if it consists of known words.
func classOf(text []byte) class {
	if len(text) > maxWord {
		return 0
	}
	var buf [maxWord]byte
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
	for at := shortest; at <= len(word)-shortest; at++ {
		if first, second := classOfWord(word[:at]), classOfWord(word[at:]); first != 0 && second != 0 {
			return first | second
		}
	}
	return 0
}

// words are what precedes an id.
type words struct {
	all, last class // of all words, and of those behind the last colon
	loose     bool  // an unknown text follows a word that denies
	unknown   bool  // there is more than known words
}

func (w words) has(c class) bool { return w.all&c != 0 }

// names reports whether a revoked token follows. An id that can be told from other texts may follow anything.
func (w words) names(certain bool) bool {
	return w.has(denies) && w.last&other == 0 && !w.has(cutoff) && (certain || !w.loose)
}

// maxPrefix is the length of the longest prefix that is read.
const maxPrefix = 256

func read(text []byte) (w words) {
	if len(text) > maxPrefix {
		return words{unknown: true}
	}
	unknown, colon := -1, false // where the last word begins if it is unknown
	for at := 0; at < len(text); {
		c := text[at]
		if c == ':' {
			colon = true
			at++
			continue
		}
		if colon {
			w.last, colon = 0, false
		}
		if !isLetter(c) {
			if c != '_' && c != '-' && c != '.' {
				w.loose, w.unknown = w.loose || w.has(denies), true
			}
			at++
			continue
		}
		end := at + 1
		for end < len(text) && isLetter(text[end]) && (text[end] >= 'a' || text[end-1] < 'a') { // a capital letter after a small one begins a word
			end++
		}
		found := classOf(text[at:end])
		if unknown >= 0 {
			if both := classOf(text[unknown:end]); both != 0 { // such as black_list
				found = both
			} else {
				w.unknown = true
			}
		}
		w.loose = w.loose || found == 0 && w.has(denies)
		w.all |= found
		w.last |= found
		if unknown = -1; found == 0 {
			unknown = at
		}
		at = end
	}
	w.unknown = w.unknown || unknown >= 0
	return w
}

// Purpose returns the words at the beginning of a key, such as session: for session:7. They say what the key is for,
// and nothing of whom. Without such words it is empty. revoked reports whether the key seems to belong to a denylist
// although Find may have found no token in it.
func Purpose(key []byte) (words string, revoked bool) {
	text := application(key)
	revoked = read(text[:min(len(text), maxPrefix)]).has(denies)
	if classOf(text) != 0 {
		return string(text), revoked
	}
	end := bytes.IndexByte(text, ':') + 1
	if end == 0 {
		end = bytes.IndexAny(text, "_-.") + 1
	}
	for _, c := range text[:end] {
		if !isLetter(c) && bytes.IndexByte([]byte(":_-.{}"), c) < 0 || end > maxWord {
			return "", revoked
		}
	}
	return string(text[:end]), revoked
}

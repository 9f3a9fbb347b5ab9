package denylist

import "bytes"

// findUser returns the position of the user id in keys such as revoked_before:42, blacklist:user:42 and
// user:42:revoked_at. A key that also names something else, such as a tenant, is ambiguous and not accepted: treating
// it as a user's logout could log the wrong people out.
func findUser(text []byte) (from, to int, ok bool) {
	colon := bytes.LastIndexByte(text, ':')
	if colon < 0 {
		return userAfterWords(text)
	}

	before, last := scanWords(text[:colon]), scanWords(text[colon+1:])
	switch {
	case colon+1 == len(text) || before.has(foreign):
	case last.unknown: // the id comes last, as in revoked_before:42
		if before.namesUser() {
			return colon + 1, len(text), true
		}
		if !before.has(denies | other) { // the prefix may just name the application
			from, to, ok = userAfterWords(text[colon+1:])
			return colon + 1 + from, colon + 1 + to, ok
		}
	case !last.has(foreign) && (last.has(denies) || last.has(cutoff) && last.has(token)):
		// The id is the last segment but one, as in user:42:revoked_at.
		from = bytes.LastIndexByte(text[:colon], ':') + 1
		id, ahead := text[from:colon], scanWords(text[:from])
		certain := ahead.last&user != 0 || last.has(user|cutoff) && ahead.last&token == 0
		return from, colon, certain && len(id) > 0 && classOf(id) == 0
	}
	return 0, 0, false
}

// userAfterWords finds the user in keys without a colon, such as revoked_before_42.
func userAfterWords(text []byte) (from, to int, ok bool) {
	for range maxSeparators {
		next := bytes.IndexAny(text[from:], "_-.")
		if next < 0 {
			break
		}
		from += next + 1
		word := text[from:]
		if end := bytes.IndexAny(word, "_-."); end >= 0 {
			word = word[:end]
		}
		if len(word) > 0 && classOf(word) == 0 && scanWords(text[:from]).namesUser() {
			return from, len(text), true
		}
	}
	return 0, 0, false
}

// namesUser reports whether the words, as in revoked_before:, imply that the id after them is a logged-out user's.
func (w words) namesUser() bool {
	switch {
	case w.has(foreign) || w.loose:
		return false
	case w.has(cutoff):
		return w.last&(cutoff|user) != 0 && (w.has(denies) || w.has(token) && w.has(keeps)) // as in tokens_valid_after
	}
	return w.has(denies) && w.last&user != 0 && w.last&token == 0
}

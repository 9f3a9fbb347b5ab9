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
	case colon+1 == len(text) || before.has(wordUnrelated):
	case last.hasUnknown: // the id comes last, as in revoked_before:42
		if before.namesUser() {
			return colon + 1, len(text), true
		}
		if !before.has(wordRevoked | wordNotToken) { // the prefix may just name the application
			from, to, ok = userAfterWords(text[colon+1:])
			return colon + 1 + from, colon + 1 + to, ok
		}
	case !last.has(wordUnrelated) && (last.has(wordRevoked) || last.has(wordCutoff) && last.has(wordToken)):
		// The id is the last segment but one, as in user:42:revoked_at.
		from = bytes.LastIndexByte(text[:colon], ':') + 1
		id := text[from:colon]
		ahead := scanWords(text[:from])
		certain := ahead.lastSegmentClasses&wordUser != 0 ||
			last.has(wordUser|wordCutoff) && ahead.lastSegmentClasses&wordToken == 0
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
func (w prefixWords) namesUser() bool {
	switch {
	case w.has(wordUnrelated) || w.unknownAfterRevoked:
		return false
	case w.has(wordCutoff):
		// The words describe a cutoff time, as revoked_before and tokens_valid_after do.
		return w.lastSegmentClasses&(wordCutoff|wordUser) != 0 &&
			(w.has(wordRevoked) || w.has(wordToken) && w.has(wordActive))
	}
	return w.has(wordRevoked) && w.lastSegmentClasses&wordUser != 0 && w.lastSegmentClasses&wordToken == 0
}

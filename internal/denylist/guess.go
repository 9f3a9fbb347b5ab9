package denylist

import (
	"bytes"
	"slices"
	"strings"
)

// Concerns reports whether a key seems to belong to a denylist, by its words or by a value such as "revoked". value is
// nil if it is not known.
func Concerns(key, value []byte) bool {
	text := stripLibraryPrefix(key)
	w := scanWords(text[:min(len(text), maxPrefixLen)])
	in := decodeValue(value)
	if w.has(wordRevoked) || isCacheTagKey(key) && w.has(wordToken) ||
		bytes.Contains(bytes.ToLower(text), []byte("token_version")) {
		return true
	}
	if _, isTime := parseTime(in.text); isTime && !w.has(wordUnrelated) && hasUserCutoffName(string(text)) {
		return true
	}

	// A long id with a value such as "1" is typical of a denylist, even under an unknown prefix.
	id := text[bytes.LastIndexAny(text, ":_")+1:]
	return len(id) >= 16 && !w.has(wordActive|wordUnrelated) && value != nil && !in.isObject && meansRevoked(in.text)
}

// isUserCutoffName reports whether a key segment is a name such as password_changed_at. Such a key commonly holds the
// time before which a user's tokens are invalid. Without a word like "revoked" that is only a hint: [Guess] uses it for
// suggestions, but [Keys.Find] does not accept the key for it.
func isUserCutoffName(part string) bool {
	switch strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(part, "_", ""), "-", "")) {
	case "passwordchanged", "passwordchangedat", "pwdchanged", "pwdchangedat", "lastpasswordchange", "miniat":
		return true
	}
	return false
}

func hasUserCutoffName(key string) bool {
	return slices.ContainsFunc(strings.Split(key, ":"), isUserCutoffName)
}

// Guess proposes a --redis-key pattern for a key that [Keys.Find] does not recognise. It assumes that the id is the
// longest segment not made of known words, and returns "" if there is none. The pattern is safe to print: it keeps only
// known words and the first segment. value is the key's value, or nil if that is not known.
func Guess(key, value []byte) string {
	placeholder := tokenPlaceholder
	text := stripLibraryPrefix(key)
	w := scanWords(text[:min(len(text), maxPrefixLen)])
	_, isTime := parseTime(decodeValue(value).text)
	namesTime := w.has(wordCutoff|wordTime) || hasUserCutoffName(string(text))
	if !w.has(wordUnrelated) && (isTime && w.has(wordUser) || (isTime || value == nil) && namesTime) {
		placeholder = userPlaceholder
	}

	// Replace each segment that may identify somebody by a star. The longest of them is taken for the id.
	parts := strings.Split(string(text), ":")
	id, longest := -1, 0
	for i, part := range parts {
		name := i == 0 && len(parts) > 1 && len(part) <= 16 && part != "" && isLetter(part[0]) &&
			!strings.ContainsAny(part, "@ *{}'")
		if name || isUserCutoffName(part) || !scanWords([]byte(part)).hasUnknown {
			continue
		}
		parts[i] = "*"
		if len(part) >= longest {
			id, longest = i, len(part)
		}
	}

	switch words, _ := Purpose(key); {
	case id < 0:
		return ""
	case len(parts) == 1:
		return words + placeholder
	}
	parts[id] = placeholder
	return strings.Join(parts, ":")
}

// Value returns the value that a command gives to its first key, or nil.
func Value(args [][]byte) []byte {
	if cmd := findCommand(args[0]); cmd != nil && cmd.valueOffset > 0 && cmd.Takes(len(args)) {
		return cmd.Value(args)
	}
	return nil
}

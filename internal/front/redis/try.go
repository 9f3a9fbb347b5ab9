package redis

import (
	"bytes"
	"slices"
	"strings"
)

// Try says whether revokd would refuse a command for its name, a key or a value. It returns the first key that is
// refused, or else the first key. Commands without keys, such as PING, have none.
func (k *Keys) Try(args [][]byte) (key []byte, err error) {
	cmd := find(args[0])
	if cmd == nil {
		if _, err = unknown(args); len(args) > 1 {
			key = args[1]
		}
		return key, err
	}
	if cmd.keys == 0 || !cmd.takes(len(args)) {
		return nil, nil
	}
	for i := 1; i == 1 || cmd.keys > 0 && i+cmd.value < len(args); i += max(cmd.keys, 1) {
		if err := k.tryKey(cmd, args, i); err != nil {
			return args[i], err
		}
	}
	return args[1], nil
}

func (k *Keys) tryKey(cmd *command, args [][]byte, at int) error {
	key := args[at]
	switch name, found := k.Find(key); {
	case cmd.ofSet && !k.IsSet(key):
		return setProblem(key)
	case cmd.ofSet, !found && k.IsSet(key) && strings.Contains(cmd.name, "EXPIRE") && cmd.writes:
	case !found:
		return k.unknown(key)
	case cmd.value > 0:
		_, err := k.Entry(key, args[at+cmd.value])
		return err
	case name.Neutral && (cmd.name == "DEL" || cmd.name == "UNLINK"):
		return errEnds
	}
	return nil
}

// Concerns reports whether a key seems to belong to a denylist, by its words or by a value such as "revoked". value is
// nil if it is not known.
func Concerns(key, value []byte) bool {
	text := application(key)
	w, in := read(text[:min(len(text), maxPrefix)]), contentOf(value)
	if w.has(denies) || isTagged(key) && w.has(token) || bytes.Contains(bytes.ToLower(text), []byte("token_version")) {
		return true
	}
	if _, isTime := timeOf(in.text); isTime && !w.has(foreign) && hasUserTime(string(text)) {
		return true
	}
	id := text[bytes.LastIndexAny(text, ":_")+1:]
	return len(id) >= 16 && !w.has(keeps|foreign) && value != nil && !in.object && isWord(in.text)
}

// isUserTime recognises usual names for the time of a user that do not say "revoked". They are enough for a proposal,
// and not for [Keys.Find].
func isUserTime(part string) bool {
	switch strings.ToLower(strings.ReplaceAll(strings.ReplaceAll(part, "_", ""), "-", "")) {
	case "passwordchanged", "passwordchangedat", "pwdchanged", "pwdchangedat", "lastpasswordchange", "miniat":
		return true
	}
	return false
}

func hasUserTime(key string) bool { return slices.ContainsFunc(strings.Split(key, ":"), isUserTime) }

// Guess proposes a layout for a key that [Keys.Find] does not know. It takes the longest part that is no word for the
// id, and shows only known words and the first part. It returns "" if there is no such part. value is nil if it is not
// known.
func Guess(key, value []byte) string {
	placeholder, text := forToken, application(key)
	w := read(text[:min(len(text), maxPrefix)])
	_, isTime := timeOf(contentOf(value).text)
	namesTime := w.has(cutoff|moment) || hasUserTime(string(text))
	if !w.has(foreign) && (isTime && w.has(user) || (isTime || value == nil) && namesTime) {
		placeholder = forUser
	}
	parts := strings.Split(string(text), ":")
	id, longest := -1, 0
	for i, part := range parts {
		name := i == 0 && len(parts) > 1 && len(part) <= 16 && part != "" && isLetter(part[0]) &&
			!strings.ContainsAny(part, "@ *{}'")
		if name || isUserTime(part) || !read([]byte(part)).unknown {
			continue
		}
		if parts[i] = "*"; len(part) >= longest {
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
	if cmd := find(args[0]); cmd != nil && cmd.value > 0 && cmd.takes(len(args)) {
		return args[1+cmd.value]
	}
	return nil
}

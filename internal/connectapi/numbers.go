package connectapi

import (
	"bytes"
	"encoding/json"
	"slices"
)

// numbersAsText converts the integer ids in a JSON message to text, because the schema requires text and many
// applications have numeric ids. It returns nil if there are none.
func numbersAsText(b []byte) []byte {
	if !bytes.Contains(b, []byte(`"who"`)) {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	var message any
	if decoder.Decode(&message) != nil || decoder.More() {
		return nil
	}
	if !quoteIDs(message, false) {
		return nil
	}
	out, err := json.Marshal(message)
	if err != nil {
		return nil
	}
	return out
}

// quoteIDs converts the ids in a value, which is a Who or may contain one. It reports whether anything has changed.
func quoteIDs(value any, who bool) (changed bool) {
	switch v := value.(type) {
	case []any:
		for _, e := range v {
			changed = quoteIDs(e, false) || changed
		}
	case map[string]any:
		for name, e := range v {
			n, isNumber := e.(json.Number)
			isID := who && slices.Contains([]string{"user", "session", "client", "tenant"}, name)
			if _, err := n.Int64(); isID && isNumber && err == nil {
				v[name], changed = n.String(), true
				continue
			}
			changed = quoteIDs(e, name == "who") || changed
		}
	}
	return changed
}

package connectapi

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// describeExpectedValue describes the required value for a JSON member with the wrong type, such as "token must be a
// text in quotes". It returns "" if the position is not that of a value in the schema.
func describeExpectedValue(b []byte, d protoreflect.MessageDescriptor, line, column int) string {
	keys, ok := keyPathAt(b, offsetOf(b, line, column))
	if !ok || len(keys) == 0 {
		return ""
	}

	// Follow the keys through the schema to the field.
	var names []string
	var f protoreflect.FieldDescriptor
	for _, key := range keys {
		f = d.Fields().ByJSONName(key)
		if f == nil {
			f = d.Fields().ByTextName(key)
		}
		if f == nil {
			return ""
		}
		names = append(names, f.JSONName())
		if f.IsMap() || f.Message() == nil || strings.HasPrefix(string(f.Message().FullName()), "google.") {
			break // any deeper keys come from the caller and must not be echoed
		}
		d = f.Message()
	}

	want := describeJSONType(f)
	if f.IsMap() {
		want = "an object, and each value in it " + describeJSONType(f.MapValue())
	} else if f.IsList() {
		want = "a list, and each element " + want
	}
	return strings.Join(names, ".") + " must be " + want
}

// validFieldNames returns the field names to suggest for the unknown JSON member at the given line and column of b.
// They are the fields of the message that contains the member. d describes the outermost message.
func validFieldNames(b []byte, d protoreflect.MessageDescriptor, line, column int) string {
	at := offsetOf(b, line, column)
	colon := bytes.IndexByte(b[at:], ':')
	if colon < 0 {
		return ""
	}
	keys, ok := keyPathAt(b, at+colon+1)
	if !ok {
		return ""
	}

	// The last key is the unknown member. The others lead to the message that should contain it.
	for _, key := range keys[:max(0, len(keys)-1)] {
		f := d.Fields().ByJSONName(key)
		if f == nil {
			f = d.Fields().ByTextName(key)
		}
		if f == nil || f.Message() == nil || f.IsMap() {
			return ""
		}
		d = f.Message()
	}

	var names []string
	for i := range d.Fields().Len() {
		names = append(names, d.Fields().Get(i).JSONName())
	}
	return strings.Join(names, ", ")
}

// describeJSONType describes the JSON value that a field takes, for an error message.
func describeJSONType(f protoreflect.FieldDescriptor) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return "a string in quotes"
	case protoreflect.BytesKind:
		return "bytes in base64"
	case protoreflect.BoolKind:
		return "true or false"
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return "a number"
	case protoreflect.EnumKind:
		var names []string
		for i := 1; i < f.Enum().Values().Len(); i++ { // without the first value, which means unspecified
			names = append(names, string(f.Enum().Values().Get(i).Name()))
		}
		return "one of " + strings.Join(names, ", ")
	case protoreflect.MessageKind:
		switch f.Message().FullName() {
		case "google.protobuf.Timestamp":
			return "a time such as 2026-01-31T12:00:00Z, in quotes"
		case "google.protobuf.Duration":
			return `a duration such as "30s", in quotes`
		}
		return "an object"
	}
	return "an integer"
}

// offsetOf converts a line and a column to an offset. Both count from 1, and columns are in characters.
func offsetOf(b []byte, line, column int) int {
	at := 0
	for range line - 1 {
		at += bytes.IndexByte(b[at:], '\n') + 1
	}
	for ; column > 1 && at < len(b); column-- {
		_, size := utf8.DecodeRune(b[at:])
		at += size
	}
	return at
}

// keyPathAt returns the keys that lead to the value at an offset. ok is false if there is no value.
func keyPathAt(b []byte, at int) (keys []string, ok bool) {
	type open struct {
		object, value bool // whether this is an object, and if so whether its next token is a member's value
	}
	var stack []open
	decoder := json.NewDecoder(bytes.NewReader(b))

	for {
		token, err := decoder.Token()
		if err != nil {
			return nil, false
		}
		top := len(stack) - 1
		here := decoder.InputOffset() > int64(at)

		// A key extends the path.
		if key, isText := token.(string); isText && top >= 0 && stack[top].object && !stack[top].value {
			if here {
				return nil, false
			}
			keys = append(keys, key)
			stack[top].value = true
			continue
		}
		if here {
			return keys, true
		}

		// The token lies before the offset. Keep track of the nesting.
		switch token {
		case json.Delim('{'), json.Delim('['):
			stack = append(stack, open{object: token == json.Delim('{')})
			continue
		case json.Delim('}'), json.Delim(']'):
			stack = stack[:top]
			top--
		}
		if top >= 0 && stack[top].object { // the member has ended
			keys = keys[:len(keys)-1]
			stack[top].value = false
		}
	}
}

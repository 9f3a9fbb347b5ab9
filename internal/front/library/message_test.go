package library

import (
	"reflect"
	"testing"
)

// quickDecodeCases maps request bodies to whether decodeQuickly accepts them.
var quickDecodeCases = map[string]bool{
	`{}`: true, `{"run": "a", "position": 120, "wait_ms": 0, "after": ["a", "b"], "tokens": []}`: true,
	`{"tokens":[{"signed":"a.b"},{"payload":"{\"a\":\"\\\\\"}","key_id":""},{}]}`: true,

	`{"run":"a","run":"b"}`: false, `{"Run":"a"}`: false, `{"run":null}`: false, `null`: false, `{"other":1}`: false,
	`{"position":01}`: false, `{"position":1.0}`: false, `{"position":1e3}`: false, `{"wait_ms":-1}`: false,
	`{"position":18446744073709551616}`: false, `{"position":"1"}`: false, `{"after":["a",]}`: false, `{} {}`: false,
	`{"tokens":[{"signed":"a","signed":"b"}]}`: false, `{"tokens":[{"keyId":"a"}]}`: false, `{"run":"\n"}`: false,
	`{"tokens":[{"payload":"\ud800"}]}`: false, "{\"run\":\"\xff\"}": false, `{"position":1 2}`: false,
}

// decodeQuickly accepts the plain JSON that libraries send, and leaves everything unusual to the full decoder.
func TestDecodeQuicklyAcceptsOnlyPlainJSON(t *testing.T) {
	for text, want := range quickDecodeCases {
		if _, got := decodeQuickly([]byte(text)); got != want {
			t.Errorf("decodeQuickly(%s) succeeds: %t, want %t", text, got, want)
		}
	}
}

// FuzzSyncJSON checks that decodeQuickly agrees with encoding/json on every input that it accepts.
func FuzzSyncJSON(f *testing.F) {
	for text := range quickDecodeCases {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, ok := decodeQuickly(b)
		if !ok {
			return
		}
		want, ok := decode(b)
		// An empty list means the same as none.
		want.After, want.Tokens = append([]string(nil), want.After...), append([]verifiedToken(nil), want.Tokens...)
		if !ok || !reflect.DeepEqual(got, want) {
			t.Fatalf("decodeQuickly(%q) = %+v, want %+v, %v as from decode", b, got, want, ok)
		}
	})
}

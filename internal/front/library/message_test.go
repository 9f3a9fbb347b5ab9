package library

import (
	"reflect"
	"testing"
)

// texts says which texts decodeQuickly reads itself.
var texts = map[string]bool{
	`{}`: true, `{"run": "a", "position": 120, "wait_ms": 0, "after": ["a", "b"], "tokens": []}`: true,
	`{"tokens":[{"signed":"a.b"},{"payload":"{\"a\":\"\\\\\"}","key_id":""},{}]}`: true,

	`{"run":"a","run":"b"}`: false, `{"Run":"a"}`: false, `{"run":null}`: false, `null`: false, `{"other":1}`: false,
	`{"position":01}`: false, `{"position":1.0}`: false, `{"position":1e3}`: false, `{"wait_ms":-1}`: false,
	`{"position":18446744073709551616}`: false, `{"position":"1"}`: false, `{"after":["a",]}`: false, `{} {}`: false,
	`{"tokens":[{"signed":"a","signed":"b"}]}`: false, `{"tokens":[{"keyId":"a"}]}`: false, `{"run":"\n"}`: false,
	`{"tokens":[{"payload":"\ud800"}]}`: false, "{\"run\":\"\xff\"}": false, `{"position":1 2}`: false,
}

func TestDecodeQuickly(t *testing.T) {
	for text, want := range texts {
		if _, got := decodeQuickly([]byte(text)); got != want {
			t.Errorf("%s: %v", text, got)
		}
	}
}

// FuzzSyncJSON: encoding/json reads the same from each text that decodeQuickly reads.
func FuzzSyncJSON(f *testing.F) {
	for text := range texts {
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
			t.Fatalf("%+v, encoding/json: %+v, %v", got, want, ok)
		}
	})
}

package connectapi

import (
	"bytes"
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// checkTexts maps JSON requests to whether fastDecodeCheck decodes them.
var checkTexts = map[string]bool{
	`{}`: true, `{"token":""}`: true, " {\r\n\t\"token\" : \"a.b\\\"\\\\\" }\n": true, `{"payload":""}`: true,
	`{"payload":"e30=", "keyId":"k"}`: true, `{"key_id":"","payload":"+/+/"}`: true,

	`{"token":"a","token":"b"}`: false, `{"token":"a","payload":"e30="}`: false, `{"keyId":"a","key_id":"b"}`: false,
	`{"Token":"a"}`: false, `{"token":"\u0061"}`: false, `{"\u0074oken":"a"}`: false, `{"token":"ä"}`: false,
	`{"token":null}`: false, `{"token":"a",}`: false, `{"token":"a"}{}`: false, `{"token":"a"`: false, ``: false,
	`{"token":"a","freshness":"FRESHNESS_NOW"}`: false, `{"payload":"e30"}`: false, `{"payload":"-_-_"}`: false,
	`{"payload":"e3\n0="}`: false, `{"token":"a\"}`: false, "\ufeff{}": false, `{"token":1}`: false, `[]`: false,
}

// fastDecodeCheck decodes only plain requests, and leaves all others to protojson. The test also pins the number of
// fields in the response, on which its counterpart fastEncodeActive depends.
func TestFastDecodeCheckAcceptsOnlyPlainRequests(t *testing.T) {
	for text, want := range checkTexts {
		if fastDecodeCheck([]byte(text), new(pb.CheckRequest)) != want {
			t.Errorf("fastDecodeCheck(%q) = %v, want %v", text, !want, want)
		}
	}

	// fastEncodeActive would silently drop a field that is added to the response.
	if n := new(pb.CheckResponse).ProtoReflect().Descriptor().Fields().Len(); n != 5 {
		t.Errorf("CheckResponse has %d fields, want the 5 that fastEncodeActive knows", n)
	}
}

// Whenever fastDecodeCheck decodes a request, protojson decodes it to the same message.
func FuzzCheckJSON(f *testing.F) {
	for text := range checkTexts {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		got, want := new(pb.CheckRequest), new(pb.CheckRequest)
		if fastDecodeCheck(b, got) {
			if err := protojson.Unmarshal(b, want); err != nil {
				t.Fatalf("protojson.Unmarshal(%q) = %v, want success as with fastDecodeCheck", b, err)
			}
		}
		if !proto.Equal(got, want) {
			t.Fatalf("fastDecodeCheck(%q) gives %v, want %v", b, got, want)
		}
	})
}

// fastEncodeActive encodes a plain active verdict exactly as protojson does, and declines all other responses.
func TestFastEncodeActiveMatchesProtojson(t *testing.T) {
	// The last value is the longest duration that Protobuf allows.
	for _, seconds := range []int64{0, 1, 1000, 315_576_000_000} {
		for _, nanos := range []int32{0, 1, 10, 1000, 1001, 120_000, 1_000_000, 100_000_000, 999_999_999} {
			age := &durationpb.Duration{Seconds: seconds, Nanos: nanos}
			m := &pb.CheckResponse{Verdict: pb.Verdict_VERDICT_ACTIVE, Age: age}
			var want bytes.Buffer
			if err := json.Compact(&want, []byte(protojson.Format(m))); err != nil {
				t.Fatal(err)
			}
			if got, _ := fastEncodeActive(m); string(got) != want.String() {
				t.Errorf("fastEncodeActive(%v) = %s, want %s", m, got, &want)
			}
		}
	}

	active, age := pb.Verdict_VERDICT_ACTIVE, durationpb.New(0)
	for _, m := range []*pb.CheckResponse{
		{Age: age},
		{Verdict: pb.Verdict_VERDICT_REVOKED, Age: age},
		{Verdict: pb.Verdict_VERDICT_UNKNOWN, Age: age},
		{Verdict: active},
		{Verdict: active, Age: durationpb.New(-1)},
		{Verdict: active, Age: age, Hint: "a"},
		{Verdict: active, Age: age, UnknownCause: "a"},
		{Verdict: active, Age: age, Rule: new(pb.Rule)},
	} {
		if got, ok := fastEncodeActive(m); ok {
			t.Errorf("fastEncodeActive(%v) = %s, want it declined", m, got)
		}
	}
}

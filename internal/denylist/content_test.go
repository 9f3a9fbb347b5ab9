package denylist

import (
	"strings"
	"testing"
)

const (
	javaNumber = "\xac\xed\x00\x05sr\x00\x0ejava.lang.Long;\x8b\xe4\x90\xcc\x8f#\xdf\x02\x00\x01J\x00\x05valuexr\x00\x10" +
		"java.lang.Number\x86\xac\x95\x1d\x0b\x94\xe0\x8b\x02\x00\x00xp\x00\x00\x00\x00\x65\x53\xf1\x00"
	railsEnd = ":\x0d@version0:\x10@created_atf\x0f1700000000:\x10@expires_inf\x0760"
	object   = "(object)"
)

// serializedValues maps serialized values to the scalars that they contain. Values that are not scalars map to the
// marker in the constant object.
var serializedValues = map[string]string{
	"":                                     "",
	"1":                                    "1",
	"true":                                 "true",
	`"true"`:                               "true",
	"ann@example.com":                      "ann@example.com",
	"a:b":                                  "a:b",
	`{"id":1}`:                             object,
	" [1]":                                 object,
	"{":                                    object,
	`"{\"id\":1}"`:                         object,
	"<user/>":                              object,
	"\x1f\x8b\x08":                         object,
	`{"value":true,"expires":1}`:           "true",
	`{"value":"x"}`:                        "x",
	`{"value":{"id":1}}`:                   object,
	`{"value":1,"id":2}`:                   object,
	"b:1;":                                 "true",
	"b:0;":                                 "false",
	"i:17;":                                "17",
	`s:2:"ab";`:                            "ab",
	`O:1:"A":0:{}`:                         object,
	"a:0:{}":                               object,
	"\x00\x00\x00\x02\x05":                 "true",
	"\x00\x00\x00\x02\x0a\x65\x53\xf1\x00": "1700000000",
	"\x00\x00\x00\x02\x14\x00":             object,
	"\x80\x05\x88.":                        "true",
	"\x80\x05\x95\x06\x00\x00\x00\x00\x00\x00\x00\x8c\x02ab\x94.": "ab",
	"\x80\x05}\x94.":                 object,
	javaNumber:                       "1700000000",
	"\xac\xed\x00\x05t\x00\x011":     "1",
	"\xac\xed\x00\x05t\x00\x02{}":    object,
	"\xac\xed\x00\x05sr\x00\x04User": object,

	rails61Prefix + "\x09:\x0b@valueT" + railsEnd:                                               "true",
	rails61Prefix + "\x09:\x0b@valuel+\x07\x00\xf1\x53\x65" + railsEnd:                          "1700000000",
	rails61Prefix + "\x09:\x0b@valueI\"\x07ab\x06:\x06ET" + railsEnd:                            "ab",
	rails61Prefix + "\x09:\x0b@value{\x00" + railsEnd:                                           object,
	rails70Prefix + "\x07i\x06f\x0f1700000000":                                                  "1",
	rails71Prefix + "\x01\x00\x00\x00\x40\xfc\x54\xd9\x41\xff\xff\xff\xff" + marshalMagic + "T": "true",
}

// A cache entry of Rails 7.0 is a zero byte and a marshaled array of value, expiry and version. decodeValue finds the
// value, and drops the rest from withoutExpiry. Ruby has generated these samples.
func TestDecodeRails70EntryDropsExpiry(t *testing.T) {
	// In Ruby's Marshal format, these are the string "revoked" and an expiry time, and "T" is true. A small length n is
	// stored as n+5, so \x06 to \x08 mean arrays of one to three elements.
	const revoked, end = "I\"\x0crevoked\x06:\x06ET", "f\x111700000060.5"
	for _, test := range []struct{ arrayLength, value, rest, want string }{
		{arrayLength: "\x07", value: "T", rest: end, want: "true"},
		{arrayLength: "\x06", value: revoked, want: "revoked"},
		{arrayLength: "\x08", value: revoked, rest: end + "I\"\x07v1\x06;\x00T", want: "revoked"},
		{arrayLength: "\x07", value: "l+\x07\x00\xf1\x53\x65", rest: end, want: "1700000000"},
		{arrayLength: "\x07", value: "f\x111.70000001e9", rest: end, want: "1700000010"},
	} {
		in := decodeValue([]byte("\x00\x04\x08[" + test.arrayLength + test.value + test.rest))
		valueOnly := "\x00\x04\x08[\x06" + test.value // the same entry as an array of one element
		if in.isObject || in.text != test.want || string(in.withoutExpiry) != valueOnly {
			t.Errorf("decodeValue with %q = %+v, want the scalar %q, and no expiry or version",
				test.value, in, test.want)
		}
	}
}

// decodeValue finds the scalar in the formats of Node.js, PHP, Python, Java and Rails, and marks all else as an object.
func TestDecodeValueTellsScalarsFromObjects(t *testing.T) {
	for value, want := range serializedValues {
		in := decodeValue([]byte(value))
		wantObject := want == object
		wrongScalar := !in.isObject && in.text != want
		if in.isObject != wantObject || wrongScalar {
			t.Errorf("decodeValue(%q) = %q, object: %t; want %q", value, in.text, in.isObject, want)
		}
	}
}

// Removing the expiry from a value does not change its scalar, and Unpack reverses Pack.
func FuzzContent(f *testing.F) {
	for value := range serializedValues {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		in := decodeValue(value)
		again := decodeValue(in.withoutExpiry)
		if sameScalar := !again.isObject && again.text == in.text; !in.isObject && !sameScalar {
			t.Errorf("decodeValue(withoutExpiry) = %+v, want the scalar %q", again, in.text)
		}
		parseTime(in.text) // must not panic

		// Pack cuts a copy of the key's id out of the value. Use the middle third as the id, so that there is a copy.
		id := value[len(value)/3 : len(value)/3*2]
		if got := Unpack([]byte(Pack(value, id)), id); string(got) != string(value) {
			t.Errorf("Unpack(Pack(%q)) = %q, want the same value", value, got)
		}
	})
}

// A value that is truncated anywhere is decoded without a panic.
func TestDecodeTruncatedValueDoesNotPanic(t *testing.T) {
	for value := range serializedValues {
		for n := range len(value) {
			decodeValue([]byte(value[:n]))
			decodeValue([]byte(value[:n] + ".")) // "." ends a Python pickle, so this one looks complete
		}
	}
}

// parseTime accepts Unix times from seconds to nanoseconds, and dates with a zone. In the table, 0 means rejected.
func TestParseTimeAcceptsUnixTimesAndZonedDates(t *testing.T) {
	const at = 1_700_000_000_000 // 2023-11-14T22:13:20Z in Unix milliseconds, to which parseTime rounds up
	for text, want := range map[string]int64{
		"1700000000": at, "1700000000000": at, "1700000000000000": at, "1700000000000000000": at, " 1700000000\n": at,
		"1700000000.123": at + 123, "1700000000.0001": at + 1, "2023-11-14T22:13:20Z": at, "2023-11-14T23:13:20+01:00": at,
		"2023-11-14 22:13:20.5+00:00": at + 500, "2023-11-14 22:13:20 UTC": at, "2023-11-14 23:13:20 +0100": at,
		"": 0, "1": 0, "true": 0, "-1700000000": 0, "170000000000": 0, "17e8": 0, "1.2.3": 0, "2023-11-14T22:13:20": 0,
	} {
		wantOK := want != 0
		if got, ok := parseTime(text); ok != wantOK || (ok && got != want) {
			t.Errorf("parseTime(%q) = %d, %t; want %d, %t", text, got, ok, want, wantOK)
		}
	}
}

// Find returns the user id in the usual keys for a user's logout time. In each form, % stands for the id.
func TestFindReturnsUserOfLogoutKeys(t *testing.T) {
	for _, id := range []string{"42", uuid, "ann@example.com", "auth0|5f7c"} {
		for _, form := range []string{
			"revoked_before:%", "revoked_before::%", "revokedBefore:%", "revoked_before_%", "app:revoked_before_%",
			"blacklist:user:%", "user_blacklist:%", "blacklist_user_%", ":1:revoked:users:%", "logout_all:%",
			"tokens_valid_after:%", "jwt:invalid_before:%", "user:%:revoked_at", "open-webui:auth:user:%:revoked_at",
			"user:%:logged_out_at", "user:%:tokens_valid_after", "%:revoked_before",
		} {
			key := strings.Replace(form, "%", id, 1)
			if got, ok := new(Keys).Find([]byte(key)); !ok || !got.User || string(got.ID) != id {
				t.Errorf("Find(%q) = %q, user: %t; want the user %q", key, got.ID, got.User, id)
			}
		}
	}
}

// Find does not take other data about a user, or an ambiguous key, for a logout.
func TestFindRejectsAmbiguousUserKeys(t *testing.T) {
	for _, key := range []string{
		"user:42", "user:42:last_login", "user:42:logout_count", "user:42:version", "revoked_before", "revoked_before:",
		"revoked_before:tenant:7", "revoked_before:acme:" + uuid, "tenant:7:revoked_before:42", "revoked_at:" + uuid,
		"token:" + uuid + ":revoked_at", "blacklist:user_token:7", "ratelimit:user:logout_7", "created_before:7",
		"revoked:session:7", "blacklist:ip:7", "revoked_before:token:" + uuid, "user:42:logout_7", "user:42:blacklist:a:b",
	} {
		if got, ok := new(Keys).Find([]byte(key)); ok {
			t.Errorf("Find(%q) = %q, user: %t; want nothing", key, got.ID, got.User)
		}
	}
}

// Trial.Try predicts whether a node would refuse a Redis command. The table maps each command to the kind of its error,
// as listed in errorKinds, or to "" if it is accepted.
func TestTryPredictsRefusals(t *testing.T) {
	for command, want := range map[string]string{
		"PING": "", "SETEX bl:1 60 true": "", "MSET bl:1 1 bl:2 false": "in_use", "EXISTS bl:1 app:2": "key",
		"SADD blacklist a": "", "EXPIRE blacklist 60": "deletion",
		"SADD cart a": "set", "KEYS *": "listing", "FOO": "command",
		"DEL TOKEN_" + jwt: "session", "SET TOKEN_" + jwt + " {}": "session", "SET revoked_before:7 1": "time",
	} {
		var args [][]byte
		for arg := range strings.FieldsSeq(command) {
			args = append(args, []byte(arg))
		}
		err := NewTrial(new(Keys)).Try(args, Year2000).Err
		kind, _ := Problem(err)
		refused, wantRefused := err != nil, want != ""
		if refused != wantRefused || (refused && kind != want) {
			t.Errorf("Try(%q) = %v of the kind %q, want the kind %q", command, err, kind, want)
		}
	}
}

// For a key, Guess proposes a layout (a pattern for --redis-key) that NewKeys accepts, or "" if the key has no id.
func TestGuessProposesValidLayout(t *testing.T) {
	for key, want := range map[string]string{
		"app7:" + uuid: "app7:{jti}", "blacklist:9f86d081884c7d65:ann": "blacklist:{jti}:*", "out_" + uuid: "out_{jti}",
		"app:token:" + uuid + ":revoked": "app:token:{jti}:revoked", "blacklist:count": "",
	} {
		got := Guess([]byte(key), nil)
		k, err := NewKeys(got)
		usable := err == nil && k.layouts != nil
		if got != want || (want != "" && !usable) {
			t.Errorf("Guess(%q) = %q, and NewKeys of it = %v; want %q", key, got, err, want)
		}
	}
}

// A key that is only a JWT or UUID may be a session, unless its value says otherwise, and is refused. The
// error suggests --redis-key '{jti}', and with that layout the same command is accepted.
func TestRefusalOfBareKeySuggestsWorkingLayout(t *testing.T) {
	withLayout, err := NewKeys("{jti}")
	if err != nil {
		t.Fatal(err)
	}

	for _, command := range []string{"SET " + jwt + ` {"a":1}`, "SET " + uuid + ` {"a":1}`, "SET " + jwt + " 1"} {
		var args [][]byte
		for arg := range strings.FieldsSeq(command) {
			args = append(args, []byte(arg))
		}
		err := NewTrial(new(Keys)).Try(args, Year2000).Err
		if err == nil || !strings.Contains(err.Error(), "--redis-key '{jti}'") {
			t.Errorf("Try(%q) = %v, want an error that suggests --redis-key '{jti}'", command, err)
		}
		if err := NewTrial(withLayout).Try(args, Year2000).Err; err != nil {
			t.Errorf("Try(%q) with that layout = %v, want nil", command, err)
		}
	}
}

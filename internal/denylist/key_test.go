package denylist

import (
	"bytes"
	"encoding/base64"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const (
	uuid      = "3f2504e0-4f89-41d3-9a0c-0305e82c3301"
	otherUUID = "6BA7B810-9DAD-11D1-80B4-00C04FD430C8"
)

var jwt = jwtPart(`{"alg":"HS256","typ":"JWT"}`) + "." + jwtPart(`{"jti":"7"}`) + ".c2ln_bmF0dXJl"

func jwtPart(json string) string { return base64.RawURLEncoding.EncodeToString([]byte(json)) }

// Without any --redis-key layout, Find returns the token id or the JWT in the keys that applications usually write.
func TestFindTokenInUsualKeys(t *testing.T) {
	for key, want := range map[string]string{
		// Bare ids
		uuid: uuid, ":1:" + uuid: uuid, otherUUID: otherUUID, jwt: jwt,
		// After a word such as "blacklist"
		"blacklist:" + uuid: uuid, "blacklist:abc": "abc", "bl:7": "7", "bl_7": "7", "bl_" + uuid: uuid, "BL:7": "7", ":1:blacklist:7": "7", "app:v1:revoked:x_y-z": "x_y-z",
		"revoked_abc": "abc", "revoked-abc": "abc", "logout_" + uuid: uuid, "logout_token_abc": "abc", "jwt_blacklist_abc": "abc", "blacklist_V1StGXR8_Z5jdHi6B-myT": "V1StGXR8_Z5jdHi6B-myT",
		"jwt:blacklist:abc": "abc", "blacklist_refresh_abc": "abc", "bl_at-abc": "at-abc", "bl_SUB_abc": "SUB_abc", "blacklist:jti:abc": "abc", "blacklist:jid:abc": "abc", "token_blacklist:abc": "abc", "tokenBlacklist:abc": "abc", "tokenblacklist:abc": "abc",
		"revokedTokens:abc": "abc", "REVOKED_TOKENS:abc": "abc", "blacklisted_access_token:abc": "abc", "denylist:abc": "abc", "deny_list:abc": "abc", "block-list:abc": "abc", "black_list:abc": "abc",
		"logged_out:abc": "abc", "loggedOut:abc": "abc", "revoked:refresh:abc": "abc", "auth.blacklist:abc": "abc", "{app}:blacklist:abc": "abc", "user:42:blacklist:abc": "abc",
		"blacklist:" + strings.Repeat("ab", 32):            strings.Repeat("ab", 32),
		"laravel_database_laravel_cache_jwt_blacklist_abc": "abc", "laravel_database_laravel_cache:jwt_blacklist_abc": "abc", "app:bl_7": "7",
		// A UUID is recognised among unknown segments too
		"blacklist:user:42:" + uuid: uuid, "blacklist:" + otherUUID + ":" + uuid: uuid,
		"blacklist:" + uuid + ":access": uuid, "bl:prod:" + uuid: uuid,
		"blacklist:{" + uuid + "}": uuid, "blacklist:" + uuid + "_refresh_token": uuid, "blacklist:" + uuid + ":revoked": uuid, uuid + ":blacklist:abc": "abc",
		// Keycloak
		"blacklist:onrtac:" + uuid: "onrtac:" + uuid, "trltcc:" + uuid: "trltcc:" + uuid, "blacklist:tokens:" + uuid: uuid,
		// Spring's default serializer
		"\xac\xed\x00\x05t\x00\x0dblacklist:abc": "abc", "\xac\xed\x00\x05t\x00$" + uuid: uuid, "\xac\xed\x00\x05t\x00Ablacklist:" + strings.Repeat("a", 55): strings.Repeat("a", 55),
		// Whole JWTs
		"blacklist:" + jwt: jwt, "logout_" + jwt: jwt, "blacklist:" + uuid + ":" + jwt + ":" + uuid: jwt, "token:" + jwt: jwt, "key:" + jwt: jwt, "blacklist:Bearer " + jwt: jwt, "session:revoked:" + jwt: jwt,
		"ey.ey.ey:" + jwt: jwt, "e.e:e." + jwt: jwt,
	} {
		got, ok := new(Keys).Find([]byte(key))
		if !ok || string(got.ID) != want || got.JWT != (want == jwt) {
			t.Errorf("Find(%q) = %q (JWT: %v), %v; want %q", key, got.ID, got.JWT, ok, want)
		}
	}
}

// Find returns no token for sessions, caches, counters and ambiguous keys, which must never become revocations.
func TestFindIgnoresOtherKeys(t *testing.T) {
	for _, key := range []string{
		"", ":", ":1:", "a", "7", "abc", "app:abc", "session:" + uuid, "sess:abc", "spring:session:sessions:" + uuid, "cache:" + uuid, "cart:" + uuid, ":1:django.contrib.sessions.cached_dbabc",
		"user:42", "user:" + uuid, "jwt:abc", "token:" + uuid, "refresh_token:" + uuid, "ratelimit:logout", "laravel_cache:abc", "key:000000000001",
		// A word without an id
		"blacklist", "blacklist:", "bl_", "revoked_token", "blacklist:count", "blacklist:token", "logout_count", "user:42:logout_at", "stats:logout_total", "user:42:revoked", uuid + ":revoked",
		// Something other than a token is denied
		"user:42:logout_7", "ratelimit:user:logout_7", "revoked:42:bl_7", "app:logout_count", "revoked:user:42", "revoked:user:" + uuid, "revoked_users:42", "user_blacklist:42", "ipBlacklist:10.0.0.1", "ipblacklist:10.0.0.1", "blacklist_user_42", "revoked:session:abc", "revoked-sessions:" + uuid,
		// More than one segment could be the id
		"blacklist:abc:mobile", "blacklist:abc:access", "blacklist:prod:abc", "blacklist_abc:mobile", "blacklist:7:mobile",
		"blacklist:" + uuid + ":9f86d081884c7d65", "blacklist:" + uuid + ":abc", "bl_" + uuid + "_7", "blacklist:" + uuid + ".7", "revoked:" + uuid + ":token:7", "revoked:" + uuid + ":count",
		// JWTs in session stores, caches and allowlists
		"session:" + jwt, "cache:token:" + jwt, "whitelist:" + jwt, "refresh_token:" + jwt, "user:42:" + jwt, "userSession_" + jwt,
	} {
		// Some of these keys, such as revoked:user:42, are valid keys for a user. They only must not name a token.
		if got, ok := new(Keys).Find([]byte(key)); ok && !got.User {
			t.Errorf("Find(%q) = %q, want no token", key, got.ID)
		}
	}
}

// A --redis-key layout says where the id is. The usual keys are still recognised as well. An empty want means no match.
func TestFindUsesConfiguredLayouts(t *testing.T) {
	for _, test := range []struct{ layouts, key, want string }{
		{"app:{jti}", "app:abc", "abc"},
		{"app:{jti}", ":1:app:abc", "abc"},
		{":1:app:{jti}", ":1:app:abc", "abc"},
		{"app:{jti}", "app:user:42", ""},
		{"app:{jti}", "app:", ""},
		{"app:{jti}", "apps:abc", ""},
		{"app:{jti}", "app:" + jwt, jwt},
		{"app:{jti}", "blacklist:abc", "abc"},
		{"app:{jti} x:at-{jti}.v1", "x:at-abc.v1", "abc"},
		{"app:{jti} x:at-{jti}.v1", "x:at-.v1", ""},
		{"revoked:*:{jti}", "revoked:42:abc", "abc"},
		{"revoked:*:{jti}", "revoked:" + uuid + ":abc", "abc"},
		{"revoked:{jti}:*", "revoked:" + uuid + ":mobile", uuid},
		{"revoked:{jti}:*", "revoked:abc:mobile", "abc"},
		{"revoked:{jti}:m*", "revoked:abc:mobile", "abc"},
		{"revoked:{jti}:m*", "revoked:abc:web", ""},
		{"revoked:{jti}", "revoked:at-" + uuid, "at-" + uuid}, // a layout overrides the heuristics
		{"{jti}", "abc", "abc"},
		{"{jti}", ":1:abc", "abc"},
		{"{jti}", "session:abc", ""},
		{"{jti}", "bl_abc", "abc"},
		{"{jti}", "", ""},
	} {
		k, err := NewKeys(strings.Fields(test.layouts)...)
		if err != nil {
			t.Errorf("NewKeys(%q) = %v, want no error", test.layouts, err)
			continue
		}
		if got, ok := k.Find([]byte(test.key)); ok != (test.want != "") || string(got.ID) != test.want {
			t.Errorf("Find(%q) with the layouts %q = %q, %v; want %q", test.key, test.layouts, got.ID, ok, test.want)
		}
	}
}

// A layout needs exactly one known placeholder, and at most one star or placeholder in a segment.
func TestNewKeysRejectsMalformedLayouts(t *testing.T) {
	for _, layout := range []string{"", "app:", "app:*", "app:{id}", "app:{jti}:{jti}", "app:{jti}{jti}", "app:{jti}*", "app:*{jti}", "app:**:{jti}", "app:{JTI}", "*"} {
		if _, err := NewKeys(layout); err == nil || !strings.Contains(err.Error(), "{jti}") {
			t.Errorf("NewKeys(%q) = %v, want an error that explains {jti}", layout, err)
		}
	}
}

// For a key made of a usual prefix and a random id, Find returns that prefix and that id. If a JWT is appended, it
// returns the JWT instead.
func TestFindSplitsPrefixAndID(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		prefix := rapid.SampledFrom([]string{"blacklist:", "bl_", "revoked:", "logout_", ":1:blacklist:", "jwt:denylist:", "token_blacklist:jti:"}).Draw(t, "prefix")
		id := rapid.StringMatching(`[0-9][0-9A-Za-z_-]{0,40}|[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}`).Draw(t, "id")
		got, ok := new(Keys).Find([]byte(prefix + id))
		if !ok || string(got.ID) != id || string(got.Prefix) != prefix || got.JWT {
			t.Fatalf("Find(%q) = %q after %q, %v; want %q after %q", prefix+id, got.ID, got.Prefix, ok, id, prefix)
		}
		if got, ok := new(Keys).Find([]byte(prefix + id + ":" + jwt)); !ok || !got.JWT || string(got.ID) != jwt {
			t.Fatalf("Find with a JWT appended = %q, %v; want the JWT", got.ID, ok)
		}
	})
}

// The prefix and the id that Find returns are the beginning of the key, and a JWT has three parts.
func FuzzKey(f *testing.F) {
	for _, s := range []string{uuid, "blacklist:abc", "bl_7", "app:abc", ":1:x", jwt, "logout_" + jwt, "\xac\xed\x00\x05t\x00\x01a", "onrtac:" + uuid, "a_b_c_d_e", "ey.ew.e"} {
		f.Add([]byte(s))
	}
	k, err := NewKeys("app:{jti}", "a:*:b{jti}c", "{jti}")
	if err != nil {
		f.Fatal(err)
	}

	f.Fuzz(func(t *testing.T, key []byte) {
		for _, keys := range []*Keys{{}, k} {
			got, ok := keys.Find(key)
			if !ok {
				continue
			}
			if len(got.ID) == 0 || !bytes.HasPrefix(key, got.Prefix) || !bytes.HasPrefix(key[len(got.Prefix):], got.ID) {
				t.Fatalf("Find(%q) = %q after %q, want a prefix and a non-empty id from the key",
					key, got.ID, got.Prefix)
			}
			if got.JWT && bytes.Count(got.ID, []byte(".")) != 2 {
				t.Fatalf("Find(%q) = the JWT %q, want three parts", key, got.ID)
			}
		}
	})
}

// Find does not allocate for a key without a JWT.
func TestFindAllocatesNothing(t *testing.T) {
	k, err := NewKeys("app:{jti}", "a:*:b{jti}c")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{uuid, "blacklist:" + uuid, "jwt_blacklist_abc", "tokenblacklist:abc", "app:abc", "session:abc"} {
		key := []byte(text)
		if n := testing.AllocsPerRun(100, func() { k.Find(key) }); n > 0 {
			t.Errorf("Find(%q) allocates %v times, want 0", text, n)
		}
	}
}

func BenchmarkFind(b *testing.B) {
	for _, text := range []string{uuid, "blacklist:" + uuid, "production:tokenblacklist:V1StGXR8_Z5jdHi6B-myT", "bl_V1StGXR8_Z5jdHi6B-myT"} {
		b.Run(text[:min(len(text), 14)], func(b *testing.B) {
			b.ReportAllocs()
			key, k := []byte(text), new(Keys)
			for b.Loop() {
				if _, ok := k.Find(key); !ok {
					b.Fatalf("Find(%q) found nothing, want an id", key)
				}
			}
		})
	}
}

// Only whole values such as "false" and "active", in any case, say that a token is not revoked.
func TestMeansActiveMatchesOnlyWholeValues(t *testing.T) {
	for value, want := range map[string]bool{"false": true, "False": true, "0": true, "active": true, "true": false, "1": false, "": false, "revoked": false, "00": false, "falsetto": false, "activex": false, "1700000000": false} {
		if got := meansActive(value); got != want {
			t.Errorf("meansActive(%q) = %v, want %v", value, got, want)
		}
	}
}

// Purpose returns the leading words of a key, and nothing that looks like an id or an address. It also reports whether
// the key seems to belong to a denylist.
func TestPurposeReturnsLeadingWordsWithoutIDs(t *testing.T) {
	for key, want := range map[string]string{
		"session:ann": "session:", "spring:session:sessions:7": "spring:", "laravel_cache:7": "laravel_cache:", ":1:cart:7": "cart:", "{app}:x": "{app}:", "sess_ann": "sess_",
		"blacklist": "blacklist", "revoked_tokens": "revoked_tokens", "blacklist:7:mobile": "blacklist:",
		"ann": "", "ann@example.com:cart": "", "42:cart": "", uuid: "", "": "", strings.Repeat("a", 40) + ":": "",
	} {
		words, revoked := Purpose([]byte(key))
		wantRevoked := strings.Contains(key, "blacklist") || strings.Contains(key, "revoked")
		if words != want || revoked != wantRevoked {
			t.Errorf("Purpose(%q) = %q, %v; want %q, %v", key, words, revoked, want, wantRevoked)
		}
	}
}

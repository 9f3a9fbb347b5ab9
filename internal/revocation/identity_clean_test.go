package revocation

import (
	"errors"
	"strings"
	"testing"
	"unicode"
)

// Clean extracts the id or token from pasted text, and changes nothing that belongs to it. The name "token" asks for a
// raw token, and any other name for an id.
func TestCleanExtractsIDFromPastedText(t *testing.T) {
	const token = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"
	for _, c := range []struct{ name, text, want string }{
		// White space, quotes and "Bearer " around an id are stripped.
		{"jti", "a1", "a1"},
		{"jti", " a1 \r\n", "a1"},
		{"jti", "\uFEFFa1\u00A0", "a1"},
		{"jti", "Bearer a1", "a1"},
		{"jti", `"a1"`, "a1"},
		{"jti", `' a1'`, "a1"},
		{"jti", "“a1”", "a1"},

		// Unusual but valid ids stay as they are.
		{"user", "0042", "0042"},
		{"user", "auth0|a b", "auth0|a b"},
		{"user", "Zoë O'Neil", "Zoë O'Neil"},
		{"user", "nullable", "nullable"},
		{"user", "1E10", "1E10"},
		{"user", "15E+1", "15E+1"},
		{"user", "eyal.ben.ari", "eyal.ben.ari"},
		{"user", `"`, `"`},

		// A token is found in headers, cookies, URLs, JSON and broken lines.
		{"token", token, token},
		{"token", "bearer " + token + "\n", token},
		{"token", `"Bearer ` + token + `"`, token},
		{"token", token[:20] + "\r\n  " + token[20:], token},
		{"token", token[:50] + " " + token[50:], token},
		{"token", "Authorization: Bearer " + token, token},
		{"token", "-H 'authorization:Bearer " + token + "'", token},
		{"token", "JWT " + token, token},
		{"token", "Bearer%20" + token, token},
		{"token", "%22" + token + "%22", token},
		{"token", "access_token=" + token + "; Path=/; HttpOnly", token},
		{"token", "https://app.example/#access_token=" + token + "&token_type=bearer", token},
		{"token", `{"access_token": "` + token + `", "expires_in": 900}`, token},
		{"token", "<" + token + ">", token},
		{"token", "„" + token + "“,", token},
		{"token", token + ".", token},
		{"token", token + "==", token},
		{"token", token[:50] + "=\r\n" + token[50:], token},              // quoted-printable
		{"token", "> " + token[:50] + "\n> " + token[50:] + "\n", token}, // quoted in a mail
		{"token", "'" + token[:50] + "\\\n" + token[50:] + "'", token},   // in a shell
		{"token", "\u2060" + token[:50] + "\u00AD" + token[50:], token},
		{"token", "opaque/token+of=", "opaque/token+of="},

		// Decorations from spreadsheets and mail programs are stripped.
		{"user", "«42»", "42"},
		{"user", "„42“", "42"},
		{"user", "\u200E42\u2069", "42"},
		{"user", "42;", "42"},
		{"user", "42.0", "42"},
		{"user", "'0042", "0042"},
		{"user", `="0042"`, "0042"},
		{"user", "ann@example.com,", "ann@example.com"},
		{"user", "Ann <ann@example.com>", "ann@example.com"},
		{"user", `"sales@example.com, Ann" <ann@example.com>`, "ann@example.com"},
		{"user", "Ann@example.com <ann@example.com>", "ann@example.com"},
		{"user", "<mailto:ann@example.com>;", "ann@example.com"},
		{"user", "8f1c2f7e\u20116d7e–4c8c-9f53-0000\u00AD000000ab", "8f1c2f7e-6d7e-4c8c-9f53-0000000000ab"},

		// These only resemble decorated ids.
		{"jti", "8F1C2f7e-6d7e-4c8c-9f53-0000000000ab", "8F1C2f7e-6d7e-4c8c-9f53-0000000000ab"},
		{"user", "a–b\u00ADc", "a–b\u00ADc"},
		{"user", "'t Hooft", "'t Hooft"},
		{"user", "1.10.0", "1.10.0"},
		{"user", "a@x,b@x ", "a@x,b@x"},
		{"user", "a<b>", "a<b>"},
		{"user", "info@eyeglasses-department.example-company.com", "info@eyeglasses-department.example-company.com"},
	} {
		if got, err := Clean(c.name, c.text); err != nil || got != c.want {
			t.Errorf("Clean(%q, %q) = %q, %v, want %q", c.name, c.text, got, err, c.want)
		}
	}
}

// Clean refuses text that cannot be the id or token that the caller meant, with an error that says why. Revoking such
// text would succeed and have no effect.
func TestCleanRefusesTextThatCannotBeAnID(t *testing.T) {
	const token = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"
	for _, c := range []struct{ name, text, wantInError string }{
		// Nothing is left after cleaning.
		{"user", "", "missing"},
		{"user", " \r\n", "missing"},
		{"user", `""`, "missing"},
		{"token", "Bearer ", "missing"},
		// A token in place of an id.
		{"jti", token, "whole token"},
		{"session", "Bearer " + token, "whole token"},
		{"jti", "token=" + token, "whole token"},
		// Two tokens, which differ in their last character.
		{"token", token + "\n" + token[:len(token)-1] + "A", "several"},
		{"token", `{"access":"` + token + `","refresh":"` + token[:len(token)-1] + `A"}`, "several"},
		// What programs and templates write for a missing value.
		{"user", "undefined", "missing value"},
		{"user", "null", "missing value"},
		{"user", "NaN", "missing value"},
		{"user", "[object Object]", "missing value"},
		{"user", "None\n", "missing value"},
		{"token", "undefined", "missing value"},
		{"tenant", "${TENANT}", "missing value"},
		{"tenant", "{{ tenant.id }}", "missing value"},
		// A long number that has lost its last digits.
		{"user", "1.23457E+15", "spreadsheet"},
		{"user", "1E+15", "spreadsheet"},
		// Several addresses, of which only the last would be left.
		{"user", "ann@example.com Joann <joann@example.com>", "several"},
		{"user", `"Ann" <ann@example.com>; "Bob" <bob@example.com>`, "several"},
		// Several lines, invalid UTF-8, and too many bytes.
		{"user", "a\nb", "one id"},
		{"user", "a\xff", "valid UTF-8"},
		{"token", "a\xff", "valid UTF-8"},
		{"user", strings.Repeat("a", MaxValueBytes+1), "at most 512 bytes"},
	} {
		got, err := Clean(c.name, c.text)
		var field *FieldError
		if !errors.As(err, &field) || field.Field != c.name || !strings.Contains(err.Error(), c.wantInError) {
			t.Errorf("Clean(%q, %q) = %q, %v, want a FieldError for that name with %q",
				c.name, c.text, got, err, c.wantInError)
		}
	}
}

// Any text that the fast test isClean lets through is one that cleanSlow returns unchanged. The test tries all
// combinations of three fragments that are significant to Clean.
func TestCleanFastPathAgreesWithSlowPath(t *testing.T) {
	fragments := append([]string{
		"", "a", "42", ".0", ".", "-", "_", ":", "/", "@", "|", "bearer", "mailto:", "https://id.example",
		"1.2E", "+15", " ", ",", "'", "\u200b",
		"eyJhbGciOiJIUzI1NiJ9.e30.c2ln", "1b4e28ba-2fa1-11d2-883f-0016d3cca427", strings.Repeat("x", MaxValueBytes),
	}, nullWords...)

	fastPathHits := 0
	for _, a := range fragments {
		for _, b := range fragments {
			for _, c := range fragments {
				text := a + b + c
				if !isClean(text) {
					continue
				}
				fastPathHits++
				if id, err := cleanSlow("jti", text); id != text || err != nil {
					t.Errorf("cleanSlow(%q) = %q, %v, want it unchanged because isClean is true", text, id, err)
				}
			}
		}
	}

	if fastPathHits == 0 {
		t.Error("isClean was true for no text, want some")
	}
}

// Clean is idempotent, and its result is never empty or surrounded by white space.
func FuzzClean(f *testing.F) {
	for _, seed := range []string{"a", ` "Bearer 'a'" `, "``", "Bearer Bearer", "“", "\uFEFF"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, name := range []string{"user", "token"} {
			once, err := Clean(name, text)
			if err != nil {
				continue
			}
			if again, err := Clean(name, once); err != nil || again != once {
				t.Fatalf("Clean(%q, %q) = %q, %v, want the cleaned text unchanged", name, once, again, err)
			}
			if once == "" || strings.TrimFunc(once, unicode.IsSpace) != once {
				t.Fatalf("Clean(%q, %q) = %q, want a non-empty text without white space around it", name, text, once)
			}
		}
	})
}

package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The table about the issuers file in docs/guide/tokens.md has a row for each field, and no other.
func TestIssuerFieldsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/guide/tokens.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(page), "\n## The issuers file\n")
	var rows []string
	for line := range strings.Lines(section) {
		if name, ok := strings.CutPrefix(line, "| `"); ok && name[0] != '"' { // with a quote it is a token's claim
			name, _, _ = strings.Cut(name, "`")
			rows = append(rows, name)
		}
	}

	if got, want := strings.Join(rows, "\n"), strings.Join(issuerFields(), "\n"); got != want {
		t.Errorf("tokens.md has the rows:\n%s\n\nwant:\n%s", got, want)
	}
}

// Validate accepts the usual ways to write an issuers file. For a mistake, its error names the field or the fix.
func TestValidateNamesMistakesInIssuersFile(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "s"), []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(dir, "issuers.json")
	// The table maps the file's content to a part of the error, or to "" if it is valid. "s" is the secret file above.
	for text, want := range map[string]string{
		`{"issuers":[{"issuer":"","secret_file":"s","max_token_lifetime":"7d","lifetime_without_iat":"30m"}]}`:     "",
		`{"issuers":[{"issuer":"a","secret_file":["s","` + dir + `/s"],"algorithms":"HS256","user_claim":"uid"}]}`: "",
		`{"issuers":[{"secret_file":"s"}]}`:                                                                    `entry 1: issuer: missing`,
		`{"issuers":[{"issuer":"a","secretfile":"s"}]}`:                                                        `unknown field "secretfile"; the file has a list of issuers, and each entry can have issuer, discovery, jwks_url, secret_file,`,
		`{"issuers":[{"issuer":"a","secret_file":7}]}`:                                                         `want a string, or a list`,
		`{"issuers":[{"issuer":"a","secret_file":"s","logout":"user"}]}`:                                       "",
		`{"issuers":[{"issuer":"a","secret_file":"s","logout":"device"}]}`:                                     `entry 1: logout: out of range: "session" or "user"`,
		`{"issuers":[{"issuer":"a","secret_file":"s","logout_address":"https://b","logout_for":"b"}]}`:         `logout_for`,
		`{"issuers":[{"issuer":"a","secret_file":"s","logout_for":"a*"}]}`:                                     `logout_for`,
		`{"issuers":[{"issuer":"a"}]}`:                                                                         `exactly one of`,
		`{"issuers":[{"issuer":"a","secret_file":"s","lifetime_without_iat":"2d","max_token_lifetime":"1d"}]}`: `lifetime_without_iat`,

		`{"issuers":[{"issuer":"a","secret_file":"none"}]}`: `secret file: cannot read the file in ` + dir,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Validate(path, "")
		if !isWantedError(err, want) {
			t.Errorf("Validate() of %s = %v, want %q", text, err, want)
		}
	}
}

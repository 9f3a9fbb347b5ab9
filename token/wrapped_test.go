package token

import (
	"errors"
	"strings"
	"testing"
)

func secretHint(err error) string {
	var e interface{ SecretHint() string }
	if errors.As(err, &e) {
		return e.SecretHint()
	}
	return ""
}

func TestWrappedSecret(t *testing.T) {
	const secret = "c2lnbnMgdGhlIHRva2VucyBvZiBvdXIgbGl0dGxlIHNob3AuLi4="
	for form, want := range map[string]string{
		`"@"`: "quotes", `'@'`: "quotes", "`@`": "quotes", `“@”`: "quotes", `"@",`: "quotes", `b'@'`: "quotes",
		`name=@`: "name=value", `export name="@"`: "name=value", `shop.jwt-secret = @`: "name=value",
		`const key = '@'`: "name=value", `@ # for tokens`: "a comment after #",
		`secret: @`: "name=value", "# login\nport=80\nsecret=@": "name=value", `app.secret=====@==`: "name=value",
		`base64:@`: "base64:", `{"secret":"@"}`: "JSON", "{\n  \"a\": \"@\"\n}": "JSON", `["@"]`: "JSON",
		`"secret": "@",`: "JSON",

		`x@`: "", `x@=`: "", `{@}`: "", `"@`: "", `====@====`: "", "abcd\r\n@": "",
	} {
		text := strings.ReplaceAll(form, "@", secret)
		v, log := logged(t, text+"\r\n")
		for range 2 {
			err := verifySigned(t, v, []byte(secret))
			// Applications send the text of an error to their callers.
			if !errors.Is(err, ErrSignature) || err.Error() != ErrSignature.Error() {
				t.Fatalf("%s: %v", form, err)
			}
			for _, told := range []string{secretHint(err), log.String(), v.KeyKinds()[0]} {
				if !strings.Contains(told, want) || strings.Count(told, "looks wrapped") != min(len(want), 1) ||
					strings.Contains(told, secret[:8]) {
					t.Errorf("%s: got %q, want %q once", form, told, want)
				}
			}
		}
		if err := verifySigned(t, v, []byte(text)); err != nil {
			t.Errorf("%s, signed with all of it: %v", form, err)
		}
		if hint := secretHint(verifySigned(t, v, []byte(secret))); hint != "" {
			t.Errorf("%s: a secret that has verified a token is blamed: %s", form, hint)
		}
	}
}

func TestWrappedSecretAmongKeys(t *testing.T) {
	v := must(together(t, "the old secret", `"the new secret"`, publicForms(ed)["PEM"]))
	if err := verifySigned(t, v, []byte("the old secret")); err != nil {
		t.Fatal(err)
	}
	bare := must(verifierOf(Issuer{Secret: []byte(`"the new secret"`)}))
	for _, v := range []*Verifier{v, bare} {
		if err := verifySigned(t, v, []byte("the new secret")); secretHint(err) == "" {
			t.Errorf("no hint: %v", err)
		}
	}
	raw := ed.sign(ed.header(), payload(""))
	_, err := v.Verify(t.Context(), raw[:len(raw)-8]+"AAAAAAAA", now.UnixMilli())
	if !errors.Is(err, ErrSignature) || secretHint(err) != "" {
		t.Errorf("a token for the public key: %v, hint %q", err, secretHint(err))
	}
}

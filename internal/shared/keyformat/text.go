package keyformat

import (
	"bytes"
	"fmt"
	"regexp"
)

// publicTexts are what people save in place of a signing secret, although strangers know it or can guess it. Each
// pattern is long or anchored enough that no random secret matches it.
var publicTexts = []struct {
	what    string
	pattern *regexp.Regexp
}{
	{"a web page", regexp.MustCompile(`(?i)<(!doctype |html\b|\?xml )`)},
	{"a URL", regexp.MustCompile(`https?:(\\?/){2}\S`)},
	{"a JWT", regexp.MustCompile(`\beyJ[\w-]+\.eyJ[\w-]+\.`)},
	{"a provider's key for browsers", regexp.MustCompile(`^(sb_publishable|pk_live|pk_test)_`)},
	{"a JSON object without a key", regexp.MustCompile(`(?s)^\{\s*("[\w-]+"\s*:.*)?\}$`)},
	{"an error message", regexp.MustCompile(`(?i)^([45]\d\d:? )?(page )?` +
		`(not found|unauthorized|forbidden|bad (request|gateway)|internal server error|service unavailable)\.?$`)},
	{"a placeholder", regexp.MustCompile(`^(null|undefined|<no value>|\$\{\w+\})$`)},
}

// CheckSigningSecret is like [CheckSecret], for a secret with which tokens are signed. It also refuses public text,
// such as the URL of the keys or the error page of their download. Unlike a public key, such text is not searched for
// in encodings: whoever encodes it has stated that it is the secret.
func CheckSigningSecret(b []byte) error {
	if err := CheckSecret(b); err != nil {
		return err
	}
	text := bytes.Trim(b, "\"' \t\r\n")
	for _, t := range publicTexts {
		if t.pattern.Match(text) {
			return fmt.Errorf("this is %s, which strangers may know and could sign with", t.what)
		}
	}
	return nil
}

//go:build long && unix

package token

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Tokens that the real jjwt 0.9.1 and 0.13.0 sign verify with the text of their secrets. Maven fetches both versions.
func TestRealJJWT(t *testing.T) {
	repository := filepath.Join(must(os.UserCacheDir()), "revokd", "jjwt")
	mvn := exec.CommandContext(t.Context(), "mvn", "-B", "-q", "-f", "testdata/jjwt/pom.xml",
		"-Dmaven.repo.local="+repository, "validate")
	if out, err := mvn.CombinedOutput(); err != nil {
		t.Fatalf("%v; .ci/deps javac mvn installs what the test needs\n%s", err, out)
	}

	// sign runs a Java program from testdata/jjwt, which signs one token with each secret.
	sign := func(program string, secrets []string, jars ...string) []string {
		var path []string
		for _, jar := range jars {
			path = append(path, must(filepath.Glob(filepath.Join(repository, jar, "*.jar")))...)
		}
		var errs bytes.Buffer
		java := exec.CommandContext(t.Context(), "java", "-cp", strings.Join(path, ":"),
			"testdata/jjwt/"+program+".java", fmt.Sprint(now.UnixMilli()))
		java.Stdin, java.Stderr = strings.NewReader(strings.Join(secrets, "\n")+"\n"), &errs
		out, err := java.Output()
		tokens := strings.Fields(string(out))
		if err != nil || len(tokens) != len(secrets) {
			t.Fatalf("%s made %d tokens (%v), want %d\n%s", program, len(tokens), err, len(secrets), &errs)
		}
		return tokens
	}
	old := []string{"io/jsonwebtoken/jjwt/0.9.1", "javax/xml/bind/*/*", "com/fasterxml/jackson/core/*/2.9.*"}
	current := []string{"io/jsonwebtoken/jjwt-*/0.13.0", "com/fasterxml/jackson/core/*/2.12.*"}

	// The saved tokens, which the tests without Java use, must be what jjwt produces.
	for program, jars := range map[string][]string{"Old": old, "Current": current, "Base64Text": current} {
		secrets, saved := savedByJJWT(t, program)
		for i, token := range sign(program, secrets, jars...) {
			if token != saved[i] {
				t.Errorf("%s.txt: line %d has the token %s, want %s", program, i+1, saved[i], token)
			}
		}
	}

	// Secrets that are padded with =, as in Spring tutorials.
	var padded []string
	for n := range 16 { // each word at each alignment
		word := []string{"Spring", "ShopOf=Flowers", "my-shop=Spring", "Flowers2024=Spring=Boot"}[n/4]
		text := strings.Repeat("=", 20+n%4) + word + strings.Repeat("=", 64)
		padded = append(padded, text[:64+strings.Count(word, "-")])
	}
	for program, jars := range map[string][]string{"Old": old, "Base64Text": current} {
		for i, token := range sign(program, padded, jars...) {
			expectVerify(t, must(secretFilesVerifier(t, padded[i]+"\n")), program+", secret "+padded[i], token, nil)
		}
	}

	// Random secrets for the decoder of 0.9.1, which skips punctuation anywhere.
	random := rand.New(rand.NewPCG(1, 2))
	secrets := make([]string, 1000)
	for i := range secrets {
		const chars = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/====-_ .!$%"
		secrets[i] = fmt.Sprintf("some%04d", i)
		for range random.IntN(80) {
			secrets[i] += string(chars[random.IntN(len(chars))])
		}
		secrets[i] = strings.TrimRight(secrets[i], "=") // jjwt throws an exception for = after an incomplete group
	}
	for i, token := range sign("Old", secrets, old...) {
		expectVerify(t, must(secretFilesVerifier(t, secrets[i]+"\n")), "0.9.1, secret "+secrets[i], token, nil)
	}

	// Random secrets for the decoder of 0.13.0, which allows other characters only at the ends.
	for i := range secrets {
		chars := alphanumeric + []string{"+/=", "-_="}[i%2]
		secret := fmt.Sprintf("some%04d", i)
		for range 40 + random.IntN(60) {
			secret += string(chars[random.IntN(len(chars))])
		}
		secrets[i] = strings.Repeat("!", random.IntN(2)) + secret + strings.Repeat("=", random.IntN(4)) +
			strings.Repeat("$", random.IntN(2))
	}
	for i, token := range sign("Base64Text", secrets, current...) {
		expectVerify(t, must(secretFilesVerifier(t, secrets[i]+"\n")), "0.13.0, secret "+secrets[i], token, nil)
	}
}

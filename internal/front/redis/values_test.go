package redis

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

func TestValues(t *testing.T) {
	path := filepath.Join(t.TempDir(), "values")
	open := func() *values {
		t.Helper()
		v := fileValues(path)
		if err := v.load(); err != nil {
			t.Fatal(err)
		}
		return v
	}
	v := open()
	want := func(prefix, value string) {
		t.Helper()
		if got := v.get([]byte(prefix)); got != value {
			t.Errorf("%q has the value %q, want %q", prefix, got, value)
		}
	}
	write := func(prefix, value string) {
		t.Helper()
		l := v.lesson([]byte(prefix), "id", []byte(value))
		if l == nil {
			t.Fatalf("%q is nothing new for %q", value, prefix)
		}
		if err := v.learn(l); err != nil {
			t.Fatal(err)
		}
		if v.lesson([]byte(prefix), "id", []byte(value)) != nil {
			t.Errorf("%q is still new for %q", value, prefix)
		}
	}
	want("a:", "1")
	write("a:", "true")
	write("b:", "\x80\x04K\x01.")
	for range 2 { // the second time after a restart
		want("a:", "true")
		want("b:", "\x80\x04K\x01.")
		want("c:", "\x80\x04K\x01.")
		if err := v.flush(); err != nil {
			t.Fatal(err)
		}
		v = open()
	}
	for i := range 2 * maxSaves {
		write("a:", fmt.Sprint(i))
		write(fmt.Sprint(i), "")
	}
	want("a:", fmt.Sprint(2*maxSaves-1))
	if n := len(v.held.Load().by); n > maxPrefixes {
		t.Errorf("%d prefixes", n)
	}
	if err := os.WriteFile(path, []byte("[]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if v = open(); v.flush() != nil || v.get([]byte("a:")) != "1" {
		t.Error("an empty list is not read as one")
	}
	if err := os.WriteFile(path, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := new(values).load(); err != nil {
		t.Errorf("without a file: %v", err)
	}
	if err := fileValues(path).load(); err == nil {
		t.Error("a damaged file is no error")
	}
}

func fileValues(path string) *values { return &values{file: valuesFile{path, [32]byte{1}}} }

// The first value under a prefix is in the file before the client is answered. Others wait for each other, and all of them reach the file.
func TestValuesTogether(t *testing.T) {
	path := filepath.Join(t.TempDir(), "values")
	synctest.Test(t, func(t *testing.T) {
		v := fileValues(path)
		learn := func(prefix, value string) {
			t.Helper()
			if err := v.learn(v.lesson([]byte(prefix), "id", []byte(value))); err != nil {
				t.Fatal(err)
			}
		}
		want := func(prefix, value string) {
			t.Helper()
			stored := fileValues(path)
			if err := stored.load(); err != nil {
				t.Fatal(err)
			}
			if got := stored.get([]byte(prefix)); got != value {
				t.Errorf("%q has the value %q in the file, want %q", prefix, got, value)
			}
		}
		learn("a:", "true")
		want("a:", "true")
		for i := range 1000 {
			learn("a:", fmt.Sprint(i))
			learn("b:", "yes")
		}
		want("b:", "yes")
		time.Sleep(betweenSaves)
		synctest.Wait()
		want("a:", "999")
		want("b:", "yes")
		if v.saves != 3 {
			t.Errorf("the file was written %d times", v.saves)
		}
		learn("a:", "last")
		if err := v.flush(); err != nil {
			t.Fatal(err)
		}
		want("a:", "last")
	})
}

// A prefix or a value can name a user, so nobody else can read the file. One of an earlier release is read, and encrypted.
func TestValuesEncrypted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "values")
	if err := os.WriteFile(path, []byte(`[{"Prefix":"YmxhY2tsaXN0OmNhbmFyeS1hbm46","Value":"Y2FuYXJ5LWJvYg=="},{"Prefix":"Yjo=","Value":"dHJ1ZQ=="}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 2 { // the second time it is encrypted
		v := fileValues(path)
		if err := v.load(); err != nil {
			t.Fatal(err)
		}
		if ann, other := v.get([]byte("blacklist:canary-ann:")), v.get([]byte("c:")); ann != "canary-bob" || other != "true" {
			t.Errorf("the values are %q and %q", ann, other)
		}
		if err := v.flush(); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(path); err != nil || bytes.Contains(b, []byte("YmxhY2")) || bytes.Contains(b, []byte("Y2FuYXJ5")) || bytes.Contains(b, []byte("canary")) {
			t.Errorf("the file is %s, %v", b, err)
		}
	}
	other := &values{file: valuesFile{path: path}}
	if err := other.load(); err == nil || other.get([]byte("c:")) != "1" {
		t.Errorf("with the key of another cluster: %v", err)
	}
}

// A value that is stated holds for each prefix until somebody writes another one under it. An application that compares values depends on that.
func TestStatedValue(t *testing.T) {
	v := &values{stated: "true"}
	if err := v.learn(v.lesson([]byte("b:"), "id", []byte("1"))); err != nil {
		t.Fatal(err)
	}
	if a, b := v.get([]byte("a:")), v.get([]byte("b:")); a != "true" || b != "1" {
		t.Errorf("a: has the value %q, b: has %q", a, b)
	}
}

// A value that names one token is not remembered for others.
func TestValueOfOneKey(t *testing.T) {
	v := new(values)
	for _, value := range []string{"canary", jwt, "Bearer " + jwt} {
		if l := v.lesson([]byte("bl:"), "canary", []byte(value)); l != nil {
			t.Errorf("%.20q is remembered", value)
		}
	}
}

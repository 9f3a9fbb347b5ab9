package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/modetest"
)

// Gossip keys of each valid size.
var (
	key16 = bytes.Repeat([]byte{1}, 16)
	key24 = bytes.Repeat([]byte{2}, 24)
	key32 = bytes.Repeat([]byte{3}, 32)
)

// newKeyring returns a keyring without a file.
func newKeyring(t *testing.T, keys ...[]byte) *keyring {
	t.Helper()
	r, err := openKeyring("", keys)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// keyringWithThreeKeys returns a keyring with a file. It was configured with key16, and then key24 and key32 were
// installed. Two of the keys were given twice.
func keyringWithThreeKeys(t *testing.T) *keyring {
	t.Helper()
	r, err := openKeyring(filepath.Join(t.TempDir(), "keys"), [][]byte{key16, key16})
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range [][]byte{key24, key32, key24} {
		if err := r.install(key); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// rotatedKeyring returns a keyring whose primary key has changed from key16 to key32, and that also has key24. sealed
// is the message "hello" with the label "label", encrypted while key16 was the primary key.
func rotatedKeyring(t *testing.T) (r *keyring, sealed []byte) {
	t.Helper()
	r = keyringWithThreeKeys(t)
	sealed = r.seal(nil, []byte("hello"), []byte("label"))
	if err := r.use(KeyID(key32)); err != nil {
		t.Fatal(err)
	}
	return r, sealed
}

// checkKeys checks that r and its file have these keys in this order, and that only the owner can read the file.
func checkKeys(t *testing.T, r *keyring, keys ...[]byte) {
	t.Helper()
	var want []Key
	for i, key := range keys {
		want = append(want, Key{KeyID(key), i == 0})
	}
	if got := r.list(); !slices.Equal(got, want) {
		t.Errorf("list() = %v, want %v", got, want)
	}

	reopened, err := openKeyring(r.path, [][]byte{bytes.Repeat([]byte{9}, 16)}) // the file overrides this key
	if err != nil {
		t.Fatal(err)
	}
	if got := reopened.list(); !slices.Equal(got, want) {
		t.Errorf("list() after reopening = %v, want %v", got, want)
	}

	info, err := os.Stat(r.path)
	if err != nil {
		t.Fatal(err)
	}
	if !modetest.Has(info, 0o600) {
		t.Errorf("mode of the key file = %v, want 0600", info.Mode())
	}
}

// Installed keys follow the primary key in the keyring and its file. A key that is given twice is kept once.
func TestInstalledKeysAreSavedWithoutDuplicates(t *testing.T) {
	checkKeys(t, keyringWithThreeKeys(t), key16, key24, key32)
}

// use moves a key to the front. Messages that the former primary key has encrypted can still be read.
func TestFormerPrimaryKeyStillDecrypts(t *testing.T) {
	r, sealed := rotatedKeyring(t)
	checkKeys(t, r, key32, key16, key24)
	if got := r.open(sealed, []byte("label")); string(got) != "hello" {
		t.Errorf("open() = %q, want hello", got)
	}
}

// A message does not decrypt with another label, if it is truncated, or if any byte is changed.
func TestDamagedMessageIsRefused(t *testing.T) {
	r, sealed := rotatedKeyring(t)
	if got := r.open(sealed, []byte("other")); got != nil {
		t.Errorf("open with another label = %q, want nil", got)
	}
	if got := r.open(sealed[:sealedOverhead], []byte("label")); got != nil {
		t.Errorf("open of a truncated message = %q, want nil", got)
	}
	if got := r.open(nil, nil); got != nil {
		t.Errorf("open of an empty message = %q, want nil", got)
	}

	for i := range sealed {
		bad := bytes.Clone(sealed)
		bad[i] ^= 1
		if got := r.open(bad, []byte("label")); got != nil {
			t.Errorf("open with byte %d changed = %q, want nil", i, got)
		}
	}
}

// The primary key cannot be removed, and an unknown key can be neither removed nor used.
func TestInvalidKeyChangeIsRefused(t *testing.T) {
	r, _ := rotatedKeyring(t)
	if err := r.remove(KeyID(key32)); !errors.Is(err, ErrPrimaryKey) {
		t.Errorf("remove(the primary key) = %v, want %v", err, ErrPrimaryKey)
	}
	if err := r.remove("none"); !errors.Is(err, ErrUnknownKey) {
		t.Errorf("remove(an unknown key) = %v, want %v", err, ErrUnknownKey)
	}
	if err := r.use("none"); !errors.Is(err, ErrUnknownKey) {
		t.Errorf("use(an unknown key) = %v, want %v", err, ErrUnknownKey)
	}
	checkKeys(t, r, key32, key16, key24)
}

// A removed key is gone from the keyring and its file, and its messages can no longer be read.
func TestRemovedKeyNoLongerDecrypts(t *testing.T) {
	r, sealed := rotatedKeyring(t)
	if err := r.remove(KeyID(key16)); err != nil {
		t.Fatalf("remove() = %v, want nil", err)
	}

	checkKeys(t, r, key32, key24)
	if got := r.open(sealed, []byte("label")); got != nil {
		t.Errorf("open() = %q, want nil", got)
	}
}

// overfillKeyring completes a rotation, and then tries to install MaxKeys more keys. It returns the last error.
func overfillKeyring(t *testing.T) (r *keyring, err error) {
	t.Helper()
	r, _ = rotatedKeyring(t)
	if err := r.remove(KeyID(key16)); err != nil {
		t.Fatal(err)
	}
	for i := range MaxKeys {
		err = r.install(bytes.Repeat([]byte{byte(10 + i)}, 16))
	}
	return r, err
}

// A keyring takes at most MaxKeys keys.
func TestFullKeyringRefusesAKey(t *testing.T) {
	if _, err := overfillKeyring(t); !errors.Is(err, ErrKeyLimit) {
		t.Errorf("install() = %v, want %v", err, ErrKeyLimit)
	}
}

// A change that cannot be written to the key file does not take effect, because a restart would undo it.
func TestUnsavedKeyChangeHasNoEffect(t *testing.T) {
	r, _ := overfillKeyring(t) // any keyring with a file would do; key24 is not its primary key
	before := r.list()
	r.path = filepath.Join(r.path, "impossible") // below a regular file

	if err := r.use(KeyID(key24)); err == nil {
		t.Error("use() = nil, want an error")
	}
	if got := r.list(); !slices.Equal(got, before) {
		t.Errorf("list() = %v, want %v as before", got, before)
	}
}

// A key file is refused if it is malformed or open to other users. The error does not quote its content.
func TestInvalidKeyFileIsRefused(t *testing.T) {
	dir := t.TempDir()
	for name, test := range map[string]struct {
		content string
		mode    os.FileMode
		want    error
	}{
		// "AQEB...AQ==" is key16 in base64.
		"readable by others": {"AQEBAQEBAQEBAQEBAQEBAQ==\n", 0o644, ErrKeyFile},
		"writable by others": {"AQEBAQEBAQEBAQEBAQEBAQ==\n", 0o662, ErrKeyFile},
		"no keys":            {"", 0o600, ErrKeyFile},
		"invalid base64":     {"AQEBAQEBAQEBAQEBAQEBAQ==\n!\n", 0o600, ErrKeyFile},
		"key too short":      {"AQEB\n", 0o600, ErrKeySize},
		"file too large":     {"AQEBAQEBAQEBAQEBAQEBAQ==" + strings.Repeat(" ", maxKeyFileSize), 0o600, ErrKeyFile},
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(test.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, test.mode); err != nil { // whatever the umask is
			t.Fatal(err)
		}
		if _, err := openKeyring(path, nil); !errors.Is(err, test.want) || strings.Contains(err.Error(), "AQEB") {
			t.Errorf("%s: openKeyring() = %v, want %v without the key in its text", name, err, test.want)
		}
	}
}

// A key file that its group can access is accepted, because Kubernetes opens every file of a volume to the pod's
// fsGroup.
func TestKeyFileMayBeOpenToItsGroup(t *testing.T) {
	for _, mode := range []os.FileMode{0o660, 0o640, 0o440} {
		path := filepath.Join(t.TempDir(), "keys")
		err := errors.Join(os.WriteFile(path, []byte("AQEBAQEBAQEBAQEBAQEBAQ==\n"), 0o600), os.Chmod(path, mode))
		if err != nil {
			t.Fatal(err)
		}
		if keys, err := readKeys(path); err != nil || len(keys) != 1 {
			t.Errorf("mode %04o: readKeys() = %d keys, %v; want 1, nil", mode, len(keys), err)
		}
	}
}

// The number of messages that a key has encrypted (its seal count) is restored after a restart. It may be rounded up by
// as much as sealCountStep, but never down. Nothing is saved for an unused key.
func TestMessageCounterSurvivesARestart(t *testing.T) {
	key := bytes.Repeat([]byte{7}, 32)
	before := newKeyring(t, key)
	if counts := before.formatSealCounts(); counts != "" {
		t.Errorf("formatSealCounts() of an unused key = %q, want it empty", counts)
	}

	for _, sealed := range []uint64{1, sealCountStep - 1, 5 * sealCountStep} {
		before.all()[0].sealCount.Store(sealed)
		// After the restart, key is the second key of the ring. The first is a new, unused one.
		after := newKeyring(t, bytes.Repeat([]byte{8}, 32), key)
		after.restoreSealCount("10.0.0.1:7956 n1\n") // another line of the peers file
		after.restoreSealCount(before.formatSealCounts())

		if got := after.all()[1].sealCount.Load(); got < sealed || got > sealed+sealCountStep {
			t.Errorf("restored counter = %d, want %d to %d", got, sealed, sealed+sealCountStep)
		}
		if got := after.all()[0].sealCount.Load(); got != 0 {
			t.Errorf("counter of the other key = %d, want 0", got)
		}
	}
}

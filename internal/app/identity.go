package app

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Names of files in the directory of a node.
const (
	identityFile     = "identity.json"
	journalDir       = "journal"
	keyRingFile      = "fingerprint.ring" // the fingerprint keys in use; written only after a key rotation
	leaseFile        = "leases"           // see node.Config.LeaseFile
	generatedKeyFile = "fingerprint.key"  // the key that a single node generates if it has no --key-file
)

const (
	identityVersion  = 1
	maxIdentityBytes = 1 << 20
)

// identity is what a dev node generates at its first start: the fingerprint key, without which its journal is useless,
// and the token issuer, without which its tokens cannot be verified.
type identity struct {
	key    revocation.Key
	issuer *devissuer.Issuer
}

// storedIdentity is the JSON schema of identityFile.
type storedIdentity struct {
	Version        int             `json:"version"`
	FingerprintKey string          `json:"fingerprint_key"` // hex
	Issuer         json.RawMessage `json:"issuer"`
}

// devIdentity loads a dev node's identity from dir. If there is none, it stores the result of join, which fetches the
// identity of another node, or a new identity if join is nil.
func devIdentity(dir string, join func() (*identity, error)) (*identity, error) {
	path := filepath.Join(dir, identityFile)
	id, err := loadIdentity(path)
	if !errors.Is(err, os.ErrNotExist) {
		return id, err
	}

	if hasJournal(dir) {
		return nil, fmt.Errorf("%s is missing but there is a journal: restore it, or remove %s to start again without the revocations", path, dir)
	}
	if join == nil {
		join = makeIdentity
	}
	id, err = join()
	if err != nil {
		return nil, err
	}

	if err := id.store(path); err != nil && !errors.Is(err, os.ErrExist) { // another process may have made it first
		return nil, err
	}
	return loadIdentity(path)
}

// hasJournal reports whether dir has a journal. If the directory cannot be read, it assumes so. Callers must not
// generate a new fingerprint key for an existing journal: its revocations are hashed with the old key, and would
// silently stop matching.
func hasJournal(dir string) bool {
	entries, err := os.ReadDir(filepath.Join(dir, journalDir))
	return err == nil && len(entries) > 0 || err != nil && !errors.Is(err, os.ErrNotExist)
}

// loadOrCreateKey loads the fingerprint key of a single node without --key-file. It generates the key if dir has
// neither a key nor a journal.
func loadOrCreateKey(dir string) (revocation.Key, error) {
	path := filepath.Join(dir, generatedKeyFile)
	key, err := ReadKey(path)
	if !errors.Is(err, os.ErrNotExist) {
		return key, err
	}

	if hasJournal(dir) {
		return key, fmt.Errorf("--key-file: missing: %s has a journal, which is useless without its fingerprint key. Use --key-file as before, "+
			"or restore the key to %s, or remove %[1]s to start again without the revocations", dir, path)
	}

	rand.Read(key[:])
	err = atomicfile.Create(path, []byte(hex.EncodeToString(key[:])+"\n"))
	if err != nil && !errors.Is(err, os.ErrExist) { // another process may have made it first
		return key, fmt.Errorf("--data-dir: %w", err)
	}
	return ReadKey(path)
}

func loadIdentity(path string) (*identity, error) {
	b, err := textfile.Read(path, maxIdentityBytes)
	if err != nil {
		return nil, err
	}

	var stored storedIdentity
	if err := unmarshalStrict(b, &stored); err != nil {
		return nil, fmt.Errorf("%s: malformed: %w", path, err)
	}
	if stored.Version != identityVersion {
		return nil, fmt.Errorf("%s: version %d: this program reads version %d", path, stored.Version, identityVersion)
	}

	id := &identity{}
	if id.key, err = parseKey(stored.FingerprintKey); err != nil {
		return nil, fmt.Errorf("%s: fingerprint_key: %w", path, err)
	}
	if id.issuer, err = devissuer.Unmarshal(stored.Issuer); err != nil {
		return nil, fmt.Errorf("%s: issuer: %w", path, err)
	}
	return id, nil
}

func makeIdentity() (*identity, error) {
	id := &identity{}
	rand.Read(id.key[:])
	var err error
	id.issuer, err = devissuer.New()
	return id, err
}

// identityFromResponse decodes the identity sent by the dev node that this one is joining.
func identityFromResponse(answer *revokdv1.IdentityResponse) (*identity, error) {
	id := &identity{}
	if copy(id.key[:], answer.GetFingerprintKey()) != len(id.key) || id.key == (revocation.Key{}) {
		return nil, errors.New("the joined node sent no fingerprint key")
	}
	var err error
	if id.issuer, err = devissuer.Unmarshal(answer.GetDevIssuer()); err != nil {
		return nil, errors.New("the joined node sent no issuer")
	}
	return id, nil
}

func (id *identity) store(path string) error {
	b, err := json.MarshalIndent(storedIdentity{identityVersion, hex.EncodeToString(id.key[:]), id.issuer.Marshal()}, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Create(path, append(b, '\n'))
}

// ReadKey reads a file with a fingerprint key: 32 hex digits.
func ReadKey(path string) (revocation.Key, error) {
	b, err := textfile.ReadSecret(path, 4096)
	if err != nil {
		return revocation.Key{}, err
	}
	key, err := parseKey(strings.TrimSpace(string(b)))
	if err != nil {
		return key, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

func parseKey(text string) (key revocation.Key, err error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(key) {
		return key, errors.New("malformed: want 16 random bytes as 32 hex digits")
	}
	copy(key[:], b)
	if key == (revocation.Key{}) {
		return key, errors.New("out of range: the key must not be all zero")
	}
	return key, nil
}

// unmarshalStrict reads one JSON value. It refuses unknown keys and data after the value.
func unmarshalStrict(b []byte, to any) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(to); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("there is more data after the JSON value")
	}
	return nil
}

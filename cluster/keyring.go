package cluster

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/platform"
)

// MaxKeys is the maximum number of gossip keys in a node's keyring.
const MaxKeys = 8

// Errors about gossip keys and the keyring.
var (
	ErrNoKey      = errors.New("cluster: no gossip key")
	ErrKeySize    = errors.New("cluster: a gossip key must have 16, 24 or 32 bytes")
	ErrUnknownKey = errors.New("cluster: no such gossip key on this node")
	ErrPrimaryKey = errors.New("cluster: the gossip key in use cannot be removed; use another one first")
	ErrKeyLimit   = fmt.Errorf("cluster: more than %d gossip keys; remove one first", MaxKeys)
	ErrKeyFile    = errors.New("cluster: invalid file of gossip keys")
)

// Key identifies a gossip key without revealing it.
type Key struct {
	ID      string // derived from a hash of the key
	Primary bool   // this node encrypts with it
}

// KeyID returns the id of a gossip key.
func KeyID(key []byte) string {
	h := sha256.New()
	h.Write([]byte("revokd gossip key id\x00"))
	h.Write(key)
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// gossipKey is a gossip key with its cipher. It has no String method, so that the key is not printed by accident.
type gossipKey struct {
	id        string
	key       []byte
	aead      cipher.AEAD
	sealCount atomic.Uint64 // messages encrypted with this key; random nonces are safe for up to 2^32
}

func newGossipKey(key []byte) (*gossipKey, error) {
	if n := len(key); n != 16 && n != 24 && n != 32 {
		return nil, fmt.Errorf("%w, not %d", ErrKeySize, n)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		return nil, err
	}
	return &gossipKey{id: KeyID(key), key: bytes.Clone(key), aead: aead}, nil
}

// keyring is the gossip keyring. It replaces memberlist's Keyring, whose key removal modifies a slice that other
// goroutines are reading.
type keyring struct {
	path string                       // key file; empty if the keys are not persisted
	mu   sync.Mutex                   // serializes changes; readers need no lock
	keys atomic.Pointer[[]*gossipKey] // primary key first; copy-on-write under mu
}

// openKeyring loads the keys from the file at path, or uses the configured keys if there is no file. The file is
// created by the first key change and then takes precedence, so that an old configuration cannot bring back a removed
// key.
func openKeyring(path string, configured [][]byte) (*keyring, error) {
	r := &keyring{path: path}
	keys := configured
	if path != "" {
		stored, err := readKeys(path)
		if err != nil {
			return nil, err
		}
		if stored != nil {
			keys = stored
		}
	}

	secrets, err := newGossipKeys(keys, nil)
	if err != nil {
		return nil, err
	}
	r.keys.Store(&secrets)
	return r, nil
}

// newGossipKeys returns a gossipKey for each distinct key. If a key is already in known, it reuses that gossipKey, so
// that its count of encrypted messages is not reset.
func newGossipKeys(keys [][]byte, known []*gossipKey) (secrets []*gossipKey, err error) {
	for _, key := range keys {
		s, err := newGossipKey(key)
		if err != nil {
			return nil, err
		}

		same := func(o *gossipKey) bool { return o.id == s.id }
		if i := slices.IndexFunc(known, same); i >= 0 {
			s = known[i]
		}
		if !slices.ContainsFunc(secrets, same) {
			secrets = append(secrets, s)
		}
	}

	if len(secrets) > MaxKeys {
		return nil, ErrKeyLimit
	}
	return secrets, nil
}

const maxKeyFileSize = 4096 // bytes

// readKeys reads a file with one key per line, in base64, the primary key first. It returns nil if there is no file.
func readKeys(path string) ([][]byte, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if platform.OpenToOthers(info.Mode()) {
		return nil, fmt.Errorf("%w: others can read %s, which has mode %04o: set 0600 and change the keys",
			ErrKeyFile, path, info.Mode().Perm())
	}

	content, err := io.ReadAll(io.LimitReader(f, maxKeyFileSize+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxKeyFileSize {
		return nil, fmt.Errorf("%w: %s: too large: at most %d bytes", ErrKeyFile, path, maxKeyFileSize)
	}

	var keys [][]byte
	for line := range bytes.Lines(content) {
		key, err := base64.StdEncoding.DecodeString(string(bytes.TrimSpace(line)))
		if err != nil {
			return nil, fmt.Errorf("%w: %s, line %d is not base64", ErrKeyFile, path, len(keys)+1)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%w: %s is empty", ErrKeyFile, path)
	}
	return keys, nil
}

// all returns the keys, primary key first, or none if gossip is not encrypted. The caller must not modify the slice.
func (r *keyring) all() []*gossipKey { return *r.keys.Load() }

// set replaces the keys. It writes the file first, so that a restart cannot lose a key that is in use. The caller holds
// r.mu.
func (r *keyring) set(keys []*gossipKey) error {
	if r.path != "" {
		var b bytes.Buffer
		for _, s := range keys {
			b.WriteString(base64.StdEncoding.EncodeToString(s.key))
			b.WriteByte('\n')
		}
		if err := atomicfile.Write(r.path, b.Bytes()); err != nil {
			return fmt.Errorf("cluster: write the gossip keys: %w", err)
		}
	}
	r.keys.Store(&keys)
	return nil
}

func (r *keyring) replace(keys [][]byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(keys) == 0 || len(r.all()) == 0 { // encryption cannot be turned on or off while gossip runs
		return ErrNoKey
	}

	secrets, err := newGossipKeys(keys, r.all())
	if err != nil {
		return err
	}
	return r.set(secrets)
}

// install adds a key for decryption. Installing a key twice is not an error.
func (r *keyring) install(key []byte) error {
	s, err := newGossipKey(key)
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	keys := r.all()
	switch {
	case len(keys) == 0:
		return fmt.Errorf("%w: this node does not encrypt its gossip: restart all nodes with a key", ErrNoKey)
	case r.index(s.id) >= 0:
		return nil
	case len(keys) == MaxKeys:
		return ErrKeyLimit
	}
	return r.set(append(slices.Clone(keys), s))
}

// use makes the key with this id the primary key.
func (r *keyring) use(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := r.index(id)
	if i < 0 {
		return fmt.Errorf("%w: %q", ErrUnknownKey, id)
	}

	keys := slices.Clone(r.all())
	primary := keys[i]
	return r.set(slices.Insert(slices.Delete(keys, i, i+1), 0, primary))
}

func (r *keyring) remove(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := r.index(id)
	switch {
	case i < 0:
		return fmt.Errorf("%w: %q", ErrUnknownKey, id)
	case i == 0:
		return ErrPrimaryKey
	}
	return r.set(slices.Delete(slices.Clone(r.all()), i, i+1))
}

func (r *keyring) index(id string) int {
	return slices.IndexFunc(r.all(), func(s *gossipKey) bool { return s.id == id })
}

func (r *keyring) list() []Key {
	var list []Key
	for i, s := range r.all() {
		list = append(list, Key{ID: s.id, Primary: i == 0})
	}
	return list
}

// sealCountStep is the granularity with which a key's count of encrypted messages is saved. The count is rounded up to
// a multiple of it, so that the peers file rarely has to be rewritten.
const sealCountStep = 1 << 16

// formatSealCounts returns the lines of the peers file that record how many messages each key has encrypted. Each key
// that has been used gets a line "sealed <key id> <count, rounded up>".
func (r *keyring) formatSealCounts() string {
	var b strings.Builder
	for _, s := range r.all() {
		if n := s.sealCount.Load(); n > 0 {
			fmt.Fprintf(&b, "sealed %s %d\n", s.id, (n+sealCountStep-1)/sealCountStep*sealCountStep)
		}
	}
	return b.String()
}

// restoreSealCount restores a key's message counter from a line written by formatSealCounts. It ignores other lines.
func (r *keyring) restoreSealCount(line string) {
	var id string
	var n uint64
	if _, err := fmt.Sscanf(line, "sealed %s %d\n", &id, &n); err != nil {
		return
	}
	if i := r.index(id); i >= 0 {
		r.all()[i].sealCount.Store(n)
	}
}

// Package clustersecret reads and writes the file of --cluster-secret-file, and derives a cluster's credentials from
// it: a CA, a gossip key, and the bearer tokens of callers.
//
//	rvs1...                 the secret in use
//	rvs1...                 further secrets are only accepted, while one replaces another
//	app shop 5hM0tQ2xLw9c   a caller: its kind, its name, and a salt
//
// A secret is "rvs1" followed by 52 bytes in unpadded base64url:
//
//	32  a random seed, from which everything is derived (derive.go)
//	16  the fingerprint key. It is carried rather than derived, so that stored data outlives a change of the seed
//	 1  the generation, which tells the newer of two secrets whatever their order in the file is
//	 3  a checksum: the start of the SHA-256 of "rvs1" and the bytes above
//
// The checksum catches typing mistakes and keeps passwords out. A weak secret would be fatal, because anybody who
// reaches a node gets a certificate against which to test guesses offline.
//
// The file and the derivation are a stored format: testdata/vectors.txt pins both. No error quotes the file. A [File]
// is immutable.
package clustersecret

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// Limits of a file.
const (
	MaxBytes   = 64 << 10
	maxSecrets = 4
	maxCallers = 250 // limited because a request's bearer token is compared with those of all callers
)

const secretPrefix = "rvs1"

// Kind says what a caller may do. It is the first word of the caller's line.
type Kind string

// The kinds of callers.
const (
	App    Kind = "app"    // checks, keeps a replica, and logs out, blocks and unblocks single users
	Reader Kind = "reader" // checks, and reads status and metrics
	Admin  Kind = "admin"  // may do everything except being a node
)

var roleByKind = map[Kind]pki.Role{App: pki.RoleSubscriberWriter, Reader: pki.RoleReader, Admin: pki.RoleAdmin}

// DefaultCaller is the name of the application in a new file.
const DefaultCaller = "app"

// File is the content of a cluster secret file.
type File struct {
	// secrets is never empty. Nodes derive their own credentials from the first secret. They also accept credentials
	// that are derived from the others, which allows a rotation.
	secrets []secret
	callers []caller // no two have the same name
}

// secret is one secret of a file. The package comment describes its encoding.
type secret struct {
	seed           [32]byte // all credentials are derived from it
	fingerprintKey [16]byte // the key with which nodes hash claim values; the same in all secrets of a file
	generation     uint8    // one more than that of the previous secret; wraps around

	authority *pki.Authority // derived from seed
}

// caller is a client of the API. Its bearer token is derived from a secret and from all three fields.
type caller struct {
	kind       Kind
	name, salt string
}

// New returns the text of a new file, with one secret and one application. key becomes the fingerprint key, with which
// nodes hash claim values. If key is zero, a random one is used.
func New(key [16]byte) string {
	s := secret{fingerprintKey: key}
	rand.Read(s.seed[:])
	if key == [16]byte{} {
		rand.Read(s.fingerprintKey[:])
	}
	return s.line() + newCaller(App, DefaultCaller).line()
}

// Next returns the line of a secret that succeeds the newest one in f. It has a new seed and the same fingerprint key.
func (f *File) Next() (string, error) {
	if len(f.secrets) == maxSecrets {
		return "", fmt.Errorf("too large: the file has %d secrets already: delete an old one first", maxSecrets)
	}
	s := secret{fingerprintKey: f.Key(), generation: f.newest().generation + 1}
	rand.Read(s.seed[:])
	return s.line(), nil
}

// Add returns the line of a new caller, with a random salt.
func (f *File) Add(kind Kind, name string) (string, error) {
	c := newCaller(kind, name)
	if err := f.checkCaller(c); err != nil {
		return "", err
	}
	return c.line(), nil
}

// Key returns the fingerprint key, with which nodes hash the claim values of revocations.
func (f *File) Key() [16]byte { return f.secrets[0].fingerprintKey }

// newest returns the secret with the highest generation; in a tie, the one that comes last in the file. Generations
// wrap around, so they are compared as serial numbers (RFC 1982).
func (f *File) newest() *secret {
	newest := &f.secrets[0]
	for i := range f.secrets {
		if int8(f.secrets[i].generation-newest.generation) >= 0 {
			newest = &f.secrets[i]
		}
	}
	return newest
}

// line returns the secret as a line of the file, with its checksum and a newline.
func (s *secret) line() string {
	b := slices.Concat(s.seed[:], s.fingerprintKey[:], []byte{s.generation})
	sum := sha256.Sum256(append([]byte(secretPrefix), b...))
	return secretPrefix + base64.RawURLEncoding.EncodeToString(append(b, sum[:3]...)) + "\n"
}

func newCaller(kind Kind, name string) caller { return caller{kind, name, rand.Text()[:16]} }

func (c caller) line() string { return string(c.kind) + " " + c.name + " " + c.salt + "\n" }

// ReadText returns the text of a file, for [Parse]. An error includes path only if it is known to be a file's name,
// because a user may have passed the secret itself as the path.
func ReadText(path string) ([]byte, error) {
	return textfile.ReadSecret(path, MaxBytes)
}

// Read reads a file with [ReadText] and parses it.
func Read(path string) (*File, error) {
	text, err := ReadText(path)
	if err != nil {
		return nil, err
	}
	f, err := Parse(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return f, nil
}

// Parse parses the text of a file. It ignores blank lines and comments, which begin with #.
func Parse(text []byte) (*File, error) {
	f := new(File)
	lineNumber := 0
	for line := range strings.Lines(string(text)) {
		lineNumber++
		line, _, _ = strings.Cut(textfile.TrimMark(line), "#")

		var err error
		switch words := strings.Fields(line); len(words) {
		case 0:
		case 1:
			err = f.parseAndAddSecret(textfile.Value(words[0]))
		case 3:
			err = f.addCaller(caller{Kind(words[0]), words[1], words[2]})
		default:
			err = errors.New("malformed: want a secret, or a caller such as: app NAME SALT")
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", lineNumber, err)
		}
	}

	if len(f.secrets) == 0 {
		return nil, errors.New("missing: the file has no secret (revokd secret new makes one)")
	}
	return f, nil
}

var (
	laterFormatPattern = regexp.MustCompile(`^rvs[2-9]`)
	validNameOrSalt    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
)

// parseAndAddSecret decodes and validates a secret, and adds it to f.
func (f *File) parseAndAddSecret(word string) error {
	encoded, ok := strings.CutPrefix(word, secretPrefix)
	switch {
	case laterFormatPattern.MatchString(word):
		return errors.New("malformed: the secret is from a later release of revokd")
	case !ok:
		return errors.New("malformed: want a secret from revokd secret new; a password or another key is not accepted")
	}

	// Decoding errors need no check here, because the result is encoded again and compared with the input.
	var s secret
	if b, _ := base64.RawURLEncoding.DecodeString(encoded); len(b) > len(s.seed)+len(s.fingerprintKey) {
		s = secret{seed: [32]byte(b), fingerprintKey: [16]byte(b[32:]), generation: b[48]}
	}
	switch {
	case s.line() != word+"\n": // checks the length, the encoding and the checksum
		return errors.New("malformed: the secret is mistyped or truncated: copy it again")
	case s.seed == [32]byte{} || s.fingerprintKey == [16]byte{}:
		return errors.New("malformed: the secret is not random")
	case len(f.secrets) == maxSecrets:
		return fmt.Errorf("too large: at most %d secrets", maxSecrets)
	case len(f.secrets) > 0 && s.fingerprintKey != f.Key():
		return errors.New("conflict: the secret is of another cluster than the first: use revokd secret next")
	case slices.ContainsFunc(f.secrets, func(other secret) bool { return other.seed == s.seed }):
		// Refuse a duplicate: an operator who deleted only one of its lines would believe that the secret is gone.
		return errors.New("conflict: the secret occurs twice")
	}

	var err error
	if s.authority, err = s.deriveAuthority(); err != nil {
		return err
	}
	f.secrets = append(f.secrets, s)
	return nil
}

func (f *File) addCaller(c caller) error {
	if err := f.checkCaller(c); err != nil {
		return err
	}
	f.callers = append(f.callers, c)
	return nil
}

// checkCaller returns an error if c cannot be added to f.
func (f *File) checkCaller(c caller) error {
	switch {
	case roleByKind[c.kind] == "":
		return errors.New("malformed: a caller is an app, a reader or an admin")
	case !validNameOrSalt.MatchString(c.name) || !validNameOrSalt.MatchString(c.salt):
		return errors.New("malformed: a name or salt has 1 to 64 letters, digits, dots, dashes and underscores, " +
			"the first a letter or digit")
	case slices.ContainsFunc(f.callers, func(other caller) bool { return other.name == c.name }):
		return errors.New("conflict: the file has a caller with this name already")
	case len(f.callers) == maxCallers:
		return fmt.Errorf("too large: at most %d callers", maxCallers)
	}
	return nil
}

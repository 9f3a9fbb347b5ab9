package access

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// Limits of a credentials file.
const (
	MaxFile     = 1 << 20
	MaxEntries  = 1000
	MaxGrants   = 16
	MaxLifetime = 400 * 24 * time.Hour // how far in the future a token may expire when the file is read
	// maxTokensPerName limits the unexpired tokens with the same name. It allows an old token and its replacement.
	maxTokensPerName = 2
	// minRate and maxRate bound an entry's rate limit, in records per second. A stream waits for its rate limit, and
	// below minRate a message with a full batch would time out.
	minRate    = 50
	maxRate    = 1_000_000
	maxRecords = 1_000_000_000
)

// ErrFile means that a credentials file cannot be used. The message says where and why.
var ErrFile = errors.New("malformed")

// Credentials is the content of a credentials file: bearer tokens by their hashes, and the limits of writers by name.
// It is immutable. The nil Credentials has no tokens and limits nobody.
type Credentials struct {
	tokens []hashedToken
	// certLimits holds the limits of each listed certificate, under its name and also under that name in lower case.
	certLimits       map[string]limits
	issuers          []string // the iss of every grant in the file
	hasClusterSecret bool     // the credentials derived from the cluster secret are included
}

// hashedToken is a valid entry of a bearer token: its hash, and the caller that it authenticates.
type hashedToken struct {
	hash   [sha256.Size]byte
	caller Caller
}

// limits has the fields that certificates and tokens share in the file.
type limits struct {
	Name   string   `yaml:"name"`
	Grants []Claims `yaml:"grants,omitempty,flow"`
	// Actions is kept as a yaml.Node to tell a missing key, which allows all actions, from an empty value, which is an
	// error.
	Actions yaml.Node `yaml:"actions,omitempty"`
	Rate    int       `yaml:"rate,omitempty"`
	Records int       `yaml:"records,omitempty"`

	// The parsed forms of Grants and Actions.
	grants  []revocation.Match
	actions admission.Actions
}

// Claims maps claim names to the required values: strings, integers or booleans.
type Claims map[string]any

// UnmarshalYAML decodes the claims, and keeps an unquoted id such as 0042 as a string. The YAML library would otherwise
// read it as the octal number 34.
func (c *Claims) UnmarshalYAML(n *yaml.Node) error {
	var nodes map[string]yaml.Node
	if err := n.Decode(&nodes); err != nil {
		return err
	}

	*c = make(Claims, len(nodes))
	for name, value := range nodes {
		var plain any
		if err := value.Decode(&plain); err != nil {
			return err
		}

		for value.Kind == yaml.AliasNode {
			value = *value.Alias
		}
		switch v := plain.(type) {
		case int:
			if strconv.Itoa(v) != value.Value {
				plain = value.Value
			}
		case float64: // YAML reads 0089 and very long numbers as floats
			if strings.Trim(value.Value, "0123456789") == "" {
				plain = value.Value
			}
		}
		(*c)[name] = plain
	}
	return nil
}

// credentialsFile is the content of the file. It has only the hashes of tokens, because files are easily copied.
type credentialsFile struct {
	Tokens       []TokenEntry `yaml:"tokens"`
	Certificates []limits     `yaml:"certificates"`
}

// TokenEntry is an element of the list "tokens" in a credentials file.
type TokenEntry struct {
	limits  `yaml:",inline"`
	SHA256  string `yaml:"sha256"`
	Role    string `yaml:"role"`
	Expires string `yaml:"expires"` // RFC 3339
}

// Parse parses a credentials file in YAML or JSON. Expired tokens are not an error. Errors match [ErrFile].
func Parse(b []byte, now time.Time) (*Credentials, error) {
	var in credentialsFile
	if err := decodeYAML(b, &in); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	if len(in.Tokens) > MaxEntries || len(in.Certificates) > MaxEntries {
		return nil, fmt.Errorf("%w: at most %d tokens and %d certificates", ErrFile, MaxEntries, MaxEntries)
	}
	if err := refuseEmptyGrants(b); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}

	s := &Credentials{certLimits: map[string]limits{}}
	live := map[string]int{}
	for i := range in.Tokens {
		t, err := in.Tokens[i].toToken(now)
		if err == nil && slices.ContainsFunc(s.tokens, func(other hashedToken) bool { return other.hash == t.hash }) {
			err = errors.New("sha256: conflict: the token occurs twice")
		}
		if err == nil && now.Before(t.caller.Expires) {
			live[t.caller.Name]++
			if live[t.caller.Name] > maxTokensPerName {
				err = fmt.Errorf("name: conflict: more than %d valid tokens have this name", maxTokensPerName)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%w: tokens[%d]: %w", ErrFile, i, err)
		}
		s.tokens = append(s.tokens, t)
		s.issuers = appendIssuers(s.issuers, t.caller.Grants)
	}

	for i := range in.Certificates {
		e := &in.Certificates[i] // parsed in place, because the next loop copies it again
		err := e.parseAndValidate()
		if _, twice := s.certLimits[e.Name]; err == nil && twice {
			err = errors.New("name: conflict: the name occurs twice")
		}
		if err != nil {
			return nil, fmt.Errorf("%w: certificates[%d]: %w", ErrFile, i, err)
		}
		s.certLimits[e.Name] = *e
		s.issuers = appendIssuers(s.issuers, e.grants)
	}

	// Also index the entries in lower case, for a certificate whose name differs only in case.
	for _, e := range in.Certificates {
		if _, taken := s.certLimits[strings.ToLower(e.Name)]; !taken {
			s.certLimits[strings.ToLower(e.Name)] = e
		}
	}
	return s, nil
}

// refuseEmptyGrants returns an error for an entry whose key "grants" is an empty list or has no value. Decoded, it
// would allow every issuer, like an entry without the key, although its author may mean none.
func refuseEmptyGrants(b []byte) error {
	var lists map[string][]map[string]any
	_ = yaml.Unmarshal(b, &lists) // decodeYAML has reported any error
	for _, name := range []string{"tokens", "certificates"} {
		for i, e := range lists[name] {
			value, stated := e["grants"]
			if list, _ := value.([]any); stated && len(list) == 0 {
				return fmt.Errorf("%s[%d]: grants: missing: list the caller's issuers, or leave grants out to allow "+
					"all. To allow none, remove a token's entry, or grant an issuer that does not exist", name, i)
			}
		}
	}
	return nil
}

func appendIssuers(list []string, grants []revocation.Match) []string {
	for _, grant := range grants {
		iss, _ := grant.Get("iss")
		name, _ := iss.AsString()
		list = append(list, name)
	}
	return list
}

// Tokens returns the number of valid tokens.
func (s *Credentials) Tokens(now time.Time) (n int) {
	if s == nil {
		return 0
	}
	for i := range s.tokens {
		if !s.tokens[i].caller.expired(now) {
			n++
		}
	}
	return n
}

// Issuers returns the issuers that the grants name.
func (s *Credentials) Issuers() []string {
	if s == nil {
		return nil
	}
	return s.issuers
}

// Token returns the caller for a bearer token that has not expired. It compares all entries in constant time, so that
// timing reveals nothing about the tokens.
func (s *Credentials) Token(text string, now time.Time) (c Caller, ok bool) {
	if s == nil || !bearer.Valid(text) {
		return c, false
	}

	hash := sha256.Sum256([]byte(text))
	at := -1
	for i := range s.tokens {
		at = subtle.ConstantTimeSelect(subtle.ConstantTimeCompare(hash[:], s.tokens[i].hash[:]), i, at)
	}

	if at < 0 || s.tokens[at].caller.expired(now) {
		return c, false
	}
	return s.tokens[at].caller, true
}

// Certificate returns the caller for a verified certificate, with the certificate's role and the limits that s lists
// for its name. Nodes are never limited. A certificate whose CA is derived from the cluster secret is limited by its
// role alone, whatever the file says.
func (s *Credentials) Certificate(id pki.Identity) Caller {
	c := Caller{Caller: admission.Caller{Name: id.Name}, Role: id.Role, cluster: id.Cluster}
	if s.isFromClusterSecret(id) {
		c.Actions = clusterSecretActions(id.Role)
	} else if s != nil && id.Role != pki.RoleNode {
		e, exact := s.certLimits[id.Name]
		if !exact {
			e = s.certLimits[strings.ToLower(id.Name)]
		}
		c.Grants = e.grants
		c.Actions = e.actions
		c.Rate = e.Rate
		c.Records = e.Records
	}
	return c.asRemote()
}

// DropsLimits reports whether replacing before with s would lift a restriction entirely: some token or certificate is
// limited to certain grants, or to certain actions, in before but not in s.
func (s *Credentials) DropsLimits(before *Credentials) bool {
	for name, old := range before.certLimits {
		if e := s.certLimits[name]; old.grants != nil && e.grants == nil || old.actions != 0 && e.actions == 0 {
			return true
		}
	}

	return slices.ContainsFunc(before.tokens, func(old hashedToken) bool {
		return slices.ContainsFunc(s.tokens, func(t hashedToken) bool {
			was, is := &old.caller, &t.caller
			return t.hash == old.hash && (was.Grants != nil && is.Grants == nil || was.Actions != 0 && is.Actions == 0)
		})
	})
}

// Has reports whether s still lists the bearer token with which c has authenticated, even if the token has expired or
// its rights have changed. It is true for a caller without a bearer token.
func (s *Credentials) Has(c *Caller) bool {
	return !c.ByToken() ||
		s != nil && slices.ContainsFunc(s.tokens, func(t hashedToken) bool { return t.caller.SameCredential(c) })
}

// Still reports whether a caller that was authenticated earlier has the same rights under these credentials.
func (s *Credentials) Still(c *Caller, now time.Time) bool {
	if c.anonymousKind == "network" || c.anonymousKind == localKind {
		return s == nil
	}
	if !c.ByToken() {
		again := s.Certificate(pki.Identity{Cluster: c.cluster, Role: c.Role, Name: c.Name})
		return again.Equal(c)
	}
	return s != nil && !c.expired(now) &&
		slices.ContainsFunc(s.tokens, func(t hashedToken) bool {
			return t.caller.SameCredential(c) && t.caller.Equal(c)
		})
}

// decodeYAML reads one YAML document. It replaces the YAML library's errors, because they quote values, and a value may
// be a misplaced secret token.
func decodeYAML(b []byte, to *credentialsFile) error {
	if len(b) > MaxFile {
		return fmt.Errorf("too large: at most %d bytes", MaxFile)
	}

	decoder := yaml.NewDecoder(bytes.NewReader(b))
	decoder.KnownFields(true)
	err := decoder.Decode(to)
	if errors.Is(err, io.EOF) { // the file is empty
		return nil
	}
	if err == nil {
		if next := decoder.Decode(new(yaml.Node)); !errors.Is(next, io.EOF) {
			return errors.New("the file must have a single document")
		}
		return nil
	}

	// Take only the line number and the expected type from the library's error.
	if m := unknownKeyPattern.FindStringSubmatch(err.Error()); m != nil {
		return fmt.Errorf("line %s: unknown key", m[1])
	}
	if m := wrongTypePattern.FindStringSubmatch(err.Error()); m != nil {
		want := topLevelHint
		switch m[2] {
		case "string":
			want = "a string"
		case "int":
			want = "a number"
		case "[]access.Claims":
			want = "a list such as [{iss: https://id.example}]"
		}
		return fmt.Errorf("line %s: want %s", m[1], want)
	}
	if m := lineNumberPattern.FindStringSubmatch(err.Error()); m != nil {
		return fmt.Errorf("line %s: not valid YAML, perhaps because of a tab or a missing quote: want %s",
			m[1], topLevelHint)
	}
	return errors.New("want YAML or JSON")
}

// topLevelHint describes the top level of a credentials file, for errors.
const topLevelHint = "tokens: and certificates:, each a list of entries"

var (
	unknownKeyPattern = regexp.MustCompile(`line (\d+): field .* not found`)
	wrongTypePattern  = regexp.MustCompile(`line (\d+): cannot unmarshal .* into (\S+)`)
	lineNumberPattern = regexp.MustCompile(`line (\d+)`)
	validName         = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)
)

// toToken validates the entry, and returns the token's hash together with the Caller that it authenticates.
func (e *TokenEntry) toToken(now time.Time) (t hashedToken, err error) {
	role, roleErr := pki.ParseRole(strings.ToLower(strings.ReplaceAll(e.Role, " ", "")))
	b, hexErr := hex.DecodeString(e.SHA256)
	expires, timeErr := textfile.Time(e.Expires)
	switch err := e.parseAndValidate(); {
	case err != nil:
		return t, err
	case hexErr != nil || copy(t.hash[:], b) != len(t.hash) || len(b) != len(t.hash):
		return t, errors.New("sha256: malformed: must be the SHA-256 of the token as 64 hex digits, " +
			"and never the token (revokd credentials new)")
	case roleErr != nil:
		return t, roleErr
	case role == pki.RoleAdmin && len(e.grants) > 0:
		return t, errors.New("grants: conflict: an admin cannot be limited")
	case e.actions != 0 && !role.Has(pki.RoleWriter):
		return t, errors.New("actions: conflict: only for the role writer")
	case timeErr != nil:
		return t, errors.New("expires: malformed or missing: want a time such as 2027-01-31T00:00:00Z")
	case expires.Sub(now) > MaxLifetime:
		return t, fmt.Errorf("expires: out of range: at most %d days from now", int(MaxLifetime/(24*time.Hour)))
	}

	t.caller = Caller{
		Caller: admission.Caller{Name: e.Name, Grants: e.grants, Actions: e.actions, Rate: e.Rate, Records: e.Records},
		Role:   role, Expires: expires, tokenID: hex.EncodeToString(t.hash[:4]), tokenHash: string(t.hash[:]),
	}.asRemote()
	return t, nil
}

// parseAndValidate checks the name and the ranges of the limits. It also parses Grants and Actions into e.grants and
// e.actions.
func (e *limits) parseAndValidate() error {
	switch {
	case !validName.MatchString(e.Name):
		return errors.New("name: malformed: 1 to 64 letters, digits, dots, dashes and underscores, " +
			"the first a letter or digit")
	case e.Rate != 0 && (e.Rate < minRate || e.Rate > maxRate):
		return fmt.Errorf("rate: out of range: %d to %d records a second, or none", minRate, maxRate)
	case e.Records < 0 || e.Records > maxRecords:
		return fmt.Errorf("records: out of range: 1 to %d, or none", maxRecords)
	case e.Records != 0 && len(e.Grants) == 0:
		return errors.New("records: conflict: the limit applies to each grant, and there are no grants")
	case len(e.Grants) > MaxGrants:
		return fmt.Errorf("grants: too large: at most %d", MaxGrants)
	}

	for i, claims := range e.Grants {
		m, err := parseGrant(claims)
		if err != nil {
			return fmt.Errorf("grants[%d]: %w", i, err)
		}
		e.grants = append(e.grants, m)
	}
	return e.parseActions()
}

// parseActions parses e.Actions, which is a list of names or one comma-separated string.
func (e *limits) parseActions() (err error) {
	if e.Actions.IsZero() {
		return nil
	}

	var names []string
	if e.Actions.Decode(&names) != nil { // not a list, so try a single string
		names = make([]string, 1)
		_ = e.Actions.Decode(&names[0]) // after an error the name is empty, which is refused
	}
	if e.actions, err = admission.ParseActions(names); err != nil {
		return fmt.Errorf("actions: %w", err)
	}
	return nil
}

// parseGrant converts a grant, the claim values that a writer is restricted to, from its YAML form to a Match.
func parseGrant(claims Claims) (revocation.Match, error) {
	if len(claims) == 0 {
		return revocation.Match{}, errors.New("malformed: want claims such as iss: https://id.example")
	}

	values := make(map[string]revocation.Value, len(claims))
	for name, value := range claims {
		switch v := value.(type) {
		case string:
			values[name] = revocation.String(v)
		case int:
			values[name] = revocation.Int(int64(v))
		case bool:
			values[name] = revocation.Bool(v)
		default:
			return revocation.Match{}, errors.New("malformed: a value must be a string, an integer, true or false; " +
				"with quotes everything is a string")
		}
	}
	return revocation.NewMatch(values)
}

// NewEntry returns the credentials file entry for the bearer token text. The entry holds only the token's hash. Errors
// match [ErrFile].
func NewEntry(
	text, name string, role pki.Role, grants []revocation.Match, rate, records int, expires, now time.Time,
) (*TokenEntry, error) {
	hash := sha256.Sum256([]byte(text))
	e := &TokenEntry{limits: limits{Name: name, Rate: rate, Records: records}, SHA256: hex.EncodeToString(hash[:])}
	e.Role = strings.ReplaceAll(string(role), "+", ",")
	e.Expires = expires.UTC().Format(time.RFC3339)
	for _, g := range grants {
		claims := Claims{}
		for _, n := range g.Names() {
			v, _ := g.Get(n)
			claims[n] = yamlValue(v)
		}
		e.Grants = append(e.Grants, claims)
	}

	check := *e
	if _, err := check.toToken(now); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFile, err)
	}
	return e, nil
}

// Limit restricts an entry from [NewEntry] to the actions in to, which must not be empty. Errors match [ErrFile].
func (e *TokenEntry) Limit(to admission.Actions, now time.Time) error {
	if err := e.Actions.Encode(to.Names()); err != nil {
		return err
	}
	e.Actions.Style = yaml.FlowStyle
	e.actions = to

	check := *e
	if _, err := check.toToken(now); err != nil {
		return fmt.Errorf("%w: %w", ErrFile, err)
	}
	return nil
}

// ActionNames returns the actions to which a new entry is limited.
func (e *TokenEntry) ActionNames() []string { return e.actions.Names() }

// yamlValue returns v as a string, an int or a bool.
func yamlValue(v revocation.Value) any {
	if text, ok := v.AsString(); ok {
		return text
	}
	if n, ok := v.AsInt(); ok {
		return int(n)
	}
	b, _ := v.AsBool()
	return b
}

// YAML returns the entry as an element of the list of tokens in a file.
func (e *TokenEntry) YAML() ([]byte, error) {
	return yaml.Marshal([]*TokenEntry{e})
}

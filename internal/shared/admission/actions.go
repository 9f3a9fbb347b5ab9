package admission

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrAction means that the caller may not make this kind of write. It may be joined with a [*revocation.FieldError]
// that lists the actions that the caller has and lacks.
var ErrAction = errors.New("the caller is limited to other actions")

// Actions is a set of the kinds of writes that a caller may make. The empty set allows all of them.
type Actions uint8

// The actions. Without Wide, the others apply only to a single user, session or token.
const (
	Logout Actions = 1 << iota
	Block
	Unblock
	Wide
)

// OfApplications is the set of actions that a typical application needs.
const OfApplications = Logout | Block | Unblock

var actionNames = []string{"logout", "block", "unblock", "wide"}

// ParseActions parses action names. Each string may hold several, separated by commas. Errors do not quote the input.
func ParseActions(texts []string) (set Actions, err error) {
	for name := range strings.SplitSeq(strings.Join(texts, ","), ",") {
		i := slices.Index(actionNames, strings.ToLower(strings.TrimSpace(name)))
		if i < 0 {
			return 0, fmt.Errorf("malformed: one or more of %s", strings.Join(actionNames, ", "))
		}
		set |= 1 << i
	}
	if set == Wide {
		return 0, errors.New("missing: wide only widens logout, block or unblock: name one of them first")
	}
	return set, nil
}

// Set adds the comma-separated actions in text. With String and Type it makes Actions a flag value.
func (a *Actions) Set(text string) error {
	more, err := ParseActions(append(a.Names(), text))
	if err == nil {
		*a = more
	}
	return err
}

func (a *Actions) String() string { return strings.Join(a.Names(), ",") }

// Type names the value of the flag.
func (*Actions) Type() string { return "actions" }

// Names returns the names of the actions in the set.
func (a Actions) Names() (names []string) {
	for i, name := range actionNames {
		if a&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// Has reports whether the set allows all of needs.
func (a Actions) Has(needs Actions) bool { return a == 0 || needs&^a == 0 }

// Allows reports whether the set has the actions that r needs.
func (a Actions) Allows(p *revocation.Policy, r *revocation.Request) bool {
	return a.checkRequest(p, r) == nil
}

// checkRequest refuses a request that needs an action outside of the set.
func (a Actions) checkRequest(p *revocation.Policy, r *revocation.Request) error {
	if a == 0 {
		return nil
	}

	var needs Actions
	switch r.Action {
	case revocation.Revoke:
		needs = Logout
	case revocation.Block:
		needs = Block
	case revocation.Unblock:
		needs = Unblock
	default:
		return ErrAction
	}
	// Checking r.Match is enough: the extra matches in r.Also only identify the same users by other claims.
	if !p.Single(r.Match) {
		needs |= Wide
	}
	if a.Has(needs) {
		return nil
	}

	limit := "the credential has the actions " + strings.Join(a.Names(), ", ") + ", and lacks " +
		strings.Join((needs&^a).Names(), ", ")
	if needs&^a&Wide != 0 {
		limit += ": the match names no single user, session or token"
	}
	return fmt.Errorf("%w: %w", ErrAction, &revocation.FieldError{Field: "match", Kind: "not_allowed", Limit: limit})
}

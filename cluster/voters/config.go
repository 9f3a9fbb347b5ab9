package voters

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Limits of a configuration. A configuration beyond them is refused, whatever its source.
const (
	MaxVoters = 64
	MaxName   = 64 // longest name of a voter, in bytes

	maxConfigNumber = 1 << 62 // largest Config.Number; low enough that incrementing it cannot overflow
	maxLosses       = 1 << 30
)

// Errors for an invalid name, an invalid list, and a list that is not a valid successor.
var (
	ErrName   = errors.New("voters: name")
	ErrList   = errors.New("voters: list")
	ErrChange = errors.New("voters: not one change")
)

// Incarnation is the random id of a data directory. A directory that was wiped, restored or repaired gets a new one.
type Incarnation [16]byte

// Voter is one entry of a [Config].
type Voter struct {
	Name        string
	Incarnation Incarnation

	// Silent marks a voter that has a new data directory and has not caught up yet. It is a Paxos acceptor, but does
	// not count towards a quorum for writes or reads, because it may lack records that it acknowledged before.
	Silent bool
}

func (v Voter) is(name string, inc Incarnation) bool { return v.Name == name && v.Incarnation == inc }

// Config is an immutable, numbered list of voters. The zero value means that there is no configuration yet, and no node
// votes. Configurations are ordered by Losses, then by Number.
type Config struct {
	// Losses counts how often an operator has continued without a quorum ([AcceptLoss]).
	Losses uint32
	Number uint64
	Voters []Voter // sorted by name
}

// IsZero reports whether there is no configuration yet.
func (c Config) IsZero() bool { return c.Number == 0 }

// Compare orders configurations from older to newer, by Losses and then by Number. Two different configurations compare
// equal only if they come from different clusters, or if [AcceptLoss] was used on both sides of a partition.
func (c Config) Compare(d Config) int {
	return cmp.Or(cmp.Compare(c.Losses, d.Losses), cmp.Compare(c.Number, d.Number))
}

// Hash returns a hash of all fields of c. Replies of voters may be counted towards the same quorum only if they were
// given under configurations with the same hash.
func (c Config) Hash() uint64 {
	sum := sha256.Sum256(appendConfig([]byte("revokd voters 1\x00"), c))
	return binary.BigEndian.Uint64(sum[:])
}

// Majority returns the quorum size: more than half of all voters, including those with Silent set.
func (c Config) Majority() int { return len(c.Voters)/2 + 1 }

// Contains reports whether c has a voter with this name and incarnation, even one with Silent set.
func (c Config) Contains(name string, inc Incarnation) bool { return c.index(name, inc) >= 0 }

// Votes reports whether c has a voter with this name and incarnation that counts towards a quorum (Silent is not set).
func (c Config) Votes(name string, inc Incarnation) bool {
	i := c.index(name, inc)
	return i >= 0 && !c.Voters[i].Silent
}

// Quorum reports whether confirmed returns true for a majority of the voters. Voters with Silent set never count, and
// confirmed is not called for them. Quorum does not allocate.
func (c Config) Quorum(confirmed func(Voter) bool) bool {
	return !c.IsZero() && c.countConfirmed(confirmed) >= c.Majority()
}

// countConfirmed returns the number of non-silent voters for which confirmed returns true.
func (c Config) countConfirmed(confirmed func(Voter) bool) int {
	n := 0
	for _, v := range c.Voters {
		if !v.Silent && confirmed(v) {
			n++
		}
	}
	return n
}

func (c Config) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d", c.Number)
	if c.Losses > 0 {
		fmt.Fprintf(&b, " after %d accepted losses", c.Losses)
	}
	for i, v := range c.Voters {
		b.WriteString([]string{": ", ", "}[min(i, 1)] + v.Name)
		if v.Silent {
			b.WriteString(" (silent)")
		}
	}
	return b.String()
}

func (c Config) names() string {
	names := make([]string, len(c.Voters))
	for i, v := range c.Voters {
		names[i] = v.Name
	}
	return strings.Join(names, ", ")
}

// index returns the position of the voter with this name and incarnation, or -1.
func (c Config) index(name string, inc Incarnation) int {
	i, ok := c.find(name)
	if !ok || c.Voters[i].Incarnation != inc {
		return -1
	}
	return i
}

func (c Config) find(name string) (int, bool) {
	return slices.BinarySearchFunc(c.Voters, name, func(v Voter, name string) int {
		return strings.Compare(v.Name, name)
	})
}

// successor returns the configuration that follows c and has the voters in list, which it sorts in place.
func (c Config) successor(list []Voter) Config {
	slices.SortFunc(list, func(a, b Voter) int { return strings.Compare(a.Name, b.Name) })
	return Config{Losses: c.Losses, Number: c.Number + 1, Voters: list}
}

// with returns the next configuration after c, in which v is added or replaces the voter of the same name.
func (c Config) with(v Voter) Config {
	list := slices.Clone(c.Voters)
	if i, ok := c.find(v.Name); ok {
		list[i] = v
	} else {
		list = append(list, v)
	}
	return c.successor(list)
}

// without returns the successor of c that lacks the named voter.
func (c Config) without(name string) Config {
	return c.successor(slices.DeleteFunc(slices.Clone(c.Voters), func(v Voter) bool { return v.Name == name }))
}

// validate returns an error if c exceeds a limit, or if its voters are not sorted by distinct names.
func (c Config) validate() error {
	if c.IsZero() {
		if len(c.Voters) != 0 || c.Losses != 0 {
			return fmt.Errorf("%w: voters without a number", ErrList)
		}
		return nil
	}

	if c.Number > maxConfigNumber || c.Losses > maxLosses {
		return fmt.Errorf("%w: number beyond what a cluster can have reached", ErrList)
	}
	if len(c.Voters) == 0 || len(c.Voters) > MaxVoters {
		return fmt.Errorf("%w: %d voters, 1 to %d are possible", ErrList, len(c.Voters), MaxVoters)
	}

	for i, v := range c.Voters {
		if err := checkName(v.Name); err != nil {
			return err
		}
		if i > 0 && c.Voters[i-1].Name >= v.Name {
			return fmt.Errorf("%w: not in the order of distinct names", ErrList)
		}
	}
	return nil
}

func checkName(name string) error {
	if name == "" || len(name) > MaxName {
		return fmt.Errorf("%w: %d bytes, 1 to %d are possible", ErrName, len(name), MaxName)
	}
	return nil
}

// changeKind says how a configuration differs from its predecessor.
type changeKind int

const (
	changeBootstrap changeKind = iota
	changeAdd
	changeRemove
	changeReplace // a voter is listed with a new data directory, and with Silent set
	changePromote // a voter's Silent is cleared, because it has caught up
)

// classifyChange returns the single change that leads from c to next.
func (c Config) classifyChange(next Config) (changeKind, error) {
	if err := next.validate(); err != nil {
		return 0, err
	}
	if next.Losses != c.Losses || next.Number != c.Number+1 {
		return 0, fmt.Errorf("%w: number %d after %d", ErrChange, next.Number, c.Number)
	}

	if c.IsZero() {
		if slices.ContainsFunc(next.Voters, func(v Voter) bool { return v.Silent }) {
			return 0, fmt.Errorf("%w: the first list has a silent voter", ErrChange)
		}
		return changeBootstrap, nil
	}

	// Count the differences by kind. other counts those that are never allowed.
	var added, removed, replaced, promoted, other int
	for _, v := range next.Voters {
		i, ok := c.find(v.Name)
		switch {
		case !ok && !v.Silent:
			added++
		case !ok:
			other++
		case c.Voters[i] == v:
		case c.Voters[i].Incarnation != v.Incarnation && v.Silent:
			replaced++
		case c.Voters[i].Incarnation == v.Incarnation && c.Voters[i].Silent:
			promoted++
		default:
			other++
		}
	}
	for _, v := range c.Voters {
		if _, ok := next.find(v.Name); !ok {
			removed++
		}
	}

	// There must be exactly one difference.
	switch [5]int{added, removed, replaced, promoted, other} {
	case [5]int{1, 0, 0, 0, 0}:
		return changeAdd, nil
	case [5]int{0, 1, 0, 0, 0}:
		return changeRemove, nil
	case [5]int{0, 0, 1, 0, 0}:
		return changeReplace, nil
	case [5]int{0, 0, 0, 1, 0}:
		return changePromote, nil
	}
	return 0, fmt.Errorf("%w: %d added, %d removed, %d incarnations, %d others",
		ErrChange, added, removed, replaced, promoted+other)
}

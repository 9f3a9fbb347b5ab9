package revocation

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
)

// Names computes the base fingerprints of a token (the hashes of its values) for one list of claim names. A program
// that holds many tokens can index them by these, and find those that a new record affects without checking each.
// Create it with [Ring.Names]. It is immutable. For revokd's own packages only.
type Names struct {
	step step
}

// Names returns the Names of a shape, for records under a key. ok is false if the ring has no key with that number. For
// revokd's own packages only.
func (r Ring) Names(s Shape, number uint8) (*Names, bool) {
	if !r.has(number) {
		return nil, false
	}
	made := &shape{Shape: s, starts: r.starts(s.Names), names: newClaimNames(s.Names)}
	return &Names{newStep(made, number&1)}, true
}

// AppendBases appends the base fingerprints of a token and its actors. There is one for each value of an array, and
// for each value that an object or a float may stand for. There is none if a claim is missing.
func (n *Names) AppendBases(dst []Fingerprint, c *Claims) []Fingerprint {
	c = c.replaced(n.step.names, (*Claims).anyReading)
	dst = n.appendBases(dst, c)
	for _, a := range c.actors() {
		for _, form := range a.forms(n.step.names) {
			if !form.canMatchActor(n.step.names) {
				continue
			}
			for _, base := range n.appendBases(nil, form) {
				if !slices.Contains(dst, base) {
					dst = append(dst, base)
				}
			}
		}
	}
	return dst
}

// forms returns the actor c with its user and client copied to each of these claim names in turn, because its issuer
// may be configured with any of them. A surplus variant only costs an unneeded check.
func (c *Claims) forms(names []claimName) []*Claims {
	list := []*Claims{c}
	for i := range names {
		if names[i].known == placeIssuer || names[i].known >= placeKey {
			continue
		}
		list = append(list, c.also(names[i].name, placeClient))
		user := c.also(names[i].name, placeUser)
		for j := range names { // also try the client in each of the other claims
			if names[j].known != placeIssuer && names[j].known < placeKey {
				list = append(list, user.also(names[j].name, placeClient))
			}
		}
	}
	return list
}

func (n *Names) appendBases(dst []Fingerprint, c *Claims) []Fingerprint {
	for i := int32(0); ; i++ {
		state, elems, outcome := n.step.hash(c, i)
		if outcome == KindMissing || elems == 0 || elems > maxCombinations {
			return dst
		}
		if outcome == KindString {
			dst = append(dst, state.fingerprint())
		}
		if i+1 >= elems {
			return dst
		}
	}
}

// Tweak returns the difference between the base fingerprint of a token and the fingerprint of a record with this shape
// and class. [Fingerprint.Xor] applies and removes it. For revokd's own packages only.
func (s Shape) Tweak(c Class) Fingerprint { return tweak(s, c.group()) }

// Xor returns the XOR of two fingerprints.
func (f Fingerprint) Xor(t Fingerprint) Fingerprint { return f.xor(t) }

// Revokes reports whether records of a class can revoke a token. Unblocks and keeps cannot.
func (c Class) Revokes() bool { return c != ClassUnblock && c != ClassKeep }

// Fingerprints returns every fingerprint that a write with the match m can have had: with any rule and any equivalent
// way to write its values, under each key of the ring, for all issuers and for each one that the policy names. It
// serves to search the audit log, which has no claim values. For revokd's own packages only.
func (t *Table) Fingerprints(m Match) []Fingerprint {
	p, ring := t.Policy(), t.Ring()
	matches := []Match{m}
	if _, ok := m.Get("iss"); !ok {
		for _, name := range p.IssuerNames() {
			if one, err := m.With("iss", String(name)); err == nil {
				matches = append(matches, one)
			}
		}
	} else if len(m.claims) > 1 {
		matches = append(matches, Match{claims: slices.DeleteFunc(slices.Clone(m.claims), func(c claim) bool { return c.name == "iss" })})
	}
	rules := []struct {
		compared string
		class    Class
	}{{"", denyClass(m)}, {IAT, ClassIssuedBefore}, {"", ClassBlock}}
	for _, s := range t.Shapes() {
		if rule := rules[0]; s.Compared != "" && s.Compared != IAT {
			rule.compared, rule.class = s.Compared, ClassBelow
			if !slices.Contains(rules, rule) {
				rules = append(rules, rule)
			}
		}
	}
	var list []Fingerprint
	for _, one := range matches {
		for _, spelled := range p.spellings(nil, one) {
			names := spelled.Names()
			for _, k := range ring.keys {
				if k.key == (Key{}) {
					continue
				}
				for _, rule := range rules {
					list = append(list, k.key.fingerprint(spelled, Shape{Names: names, Compared: rule.compared}, rule.class))
				}
			}
		}
	}
	return list
}

// About returns two search fingerprints for a match that names a tenant and more: one for the tenant, and one for the
// other claims. Each is among the [Table.Fingerprints] of that half, so a search by tenant or by user finds the match.
// For revokd's own packages only.
func (t *Table) About(m Match) (list []Fingerprint) {
	iss, named := m.Get("iss")
	tenant := t.Policy().settings(iss.s).roles()[3]
	if _, ok := m.Get(tenant); !ok || len(m.claims) == 1 || named && len(m.claims) == 2 {
		return nil
	}
	for _, keep := range [2]bool{true, false} {
		part := Match{claims: slices.DeleteFunc(slices.Clone(m.claims), func(c claim) bool {
			return c.name != "iss" && (c.name == tenant) != keep
		})}
		block := Revocation{Match: part, Shape: Shape{Names: part.Names()}, Class: ClassBlock}
		list = append(list, t.Record(block).Fingerprint)
	}
	return list
}

// Hex returns the fingerprint as 32 hex digits, as in the audit log.
func (f Fingerprint) Hex() string {
	return hex.EncodeToString(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, f.Hi), f.Lo))
}

// ParseFingerprint parses the output of [Fingerprint.Hex]. Errors are *FieldError.
func ParseFingerprint(text string) (Fingerprint, error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) != 16 {
		return Fingerprint{}, &FieldError{Field: "id", Kind: "malformed", ValueKind: "string", Limit: "32 hex digits"}
	}
	return Fingerprint{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}, nil
}

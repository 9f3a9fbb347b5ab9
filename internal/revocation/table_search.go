package revocation

import (
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
)

// Names hashes the values that a token has for one list of claim names. Such a hash is called a base fingerprint: XORed
// with [Tweak], it gives the fingerprint of a record that matches the token. A program that holds many tokens can
// index them by base fingerprint, and find those that a new record affects without checking each. Create a Names with
// [Ring.Names]. It is immutable.
type Names struct {
	step step
}

// Names returns the hasher for the claim names of s, under the fingerprint key with this number. It returns false if
// the ring has no such key.
func (r Ring) Names(s Shape, number uint8) (*Names, bool) {
	if !r.hasKeyNumber(number) {
		return nil, false
	}
	state := &shape{Shape: s, statesAfterNames: r.statesAfterNames(s.Names), names: newClaimNames(s.Names)}
	return &Names{newStep(state, number&1)}, true
}

// AppendBases appends the base fingerprints of a token and its actors. There is one for each value of an array, and
// for each value that an object or a float may stand for. There is none if a claim is missing.
func (n *Names) AppendBases(dst []Fingerprint, c *Claims) []Fingerprint {
	c = c.withReadings(n.step.names, (*Claims).readingsForAnySettings)
	dst = n.appendBases(dst, c)

	for _, a := range c.actors() {
		for _, variant := range a.actorVariants(n.step.names) {
			if !variant.needsActorLookup(n.step.names) {
				continue
			}
			for _, base := range n.appendBases(nil, variant) {
				if !slices.Contains(dst, base) {
					dst = append(dst, base)
				}
			}
		}
	}
	return dst
}

// appendBases appends the base fingerprints of c alone, without its actors: one for each combination of array elements.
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

// actorVariants returns the actor c, and copies of it in which these claim names hold its user id or its client id. The
// settings of the actor's issuer could give either role to any of the names, and they are not known here. A surplus
// variant only costs an unneeded check.
func (c *Claims) actorVariants(names []claimName) []*Claims {
	list := []*Claims{c}
	for i := range names {
		if names[i].place == placeIssuer || names[i].place >= placeKID {
			continue
		}
		list = append(list, c.withIDCopiedTo(names[i].name, placeClient))
		user := c.withIDCopiedTo(names[i].name, placeUser)
		for j := range names { // also try the client in each of the other claims
			if names[j].place != placeIssuer && names[j].place < placeKID {
				list = append(list, user.withIDCopiedTo(names[j].name, placeClient))
			}
		}
	}
	return list
}

// Tweak returns the constant that makes the fingerprints of this shape and class differ from those of other rules on
// the same claim values. A record's fingerprint is the hash of its values (see [Names]) XORed with the tweak.
func Tweak(s Shape, c Class) Fingerprint { return tweak(s, c.group()) }

// Revokes reports whether records of a class can revoke a token. Unblocks and exemptions cannot.
func (c Class) Revokes() bool { return c != ClassUnblock && c != ClassKeep }

// Fingerprints returns every fingerprint that a write with the match m can have had: with any rule, with any equivalent
// form of its values (1 and "1"), under each key of the ring, for all issuers and for each one that the policy names.
// It is used to search the audit log, which has no claim values.
func (t *Table) Fingerprints(m Match) []Fingerprint {
	p := t.Policy()
	ring := t.Ring()

	// The write may have named an issuer although m does not, or the other way round.
	matches := []Match{m}
	if _, ok := m.Get("iss"); !ok {
		for _, name := range p.IssuerNames() {
			if variant, err := m.With("iss", String(name)); err == nil {
				matches = append(matches, variant)
			}
		}
	} else if len(m.claims) > 1 {
		withoutIssuer := slices.DeleteFunc(slices.Clone(m.claims), func(c claim) bool { return c.name == "iss" })
		matches = append(matches, Match{claims: withoutIssuer})
	}

	// It may have been a deny, a cutoff, a block, or a threshold on any claim that a known shape compares.
	rules := []struct {
		compared string
		class    Class
	}{{"", denyClass(m)}, {IAT, ClassIssuedBefore}, {"", ClassBlock}}
	for _, s := range t.Shapes() {
		if rule := rules[0]; s.Compared != "" && s.Compared != IAT {
			rule.compared = s.Compared
			rule.class = ClassBelow
			if !slices.Contains(rules, rule) {
				rules = append(rules, rule)
			}
		}
	}

	var list []Fingerprint
	for _, variant := range matches {
		for _, equivalent := range p.equivalentMatches(nil, variant) {
			names := equivalent.Names()
			for _, k := range ring.keys {
				if k.key == (Key{}) {
					continue
				}
				for _, rule := range rules {
					s := Shape{Names: names, Compared: rule.compared}
					list = append(list, k.key.fingerprint(equivalent, s, rule.class))
				}
			}
		}
	}
	return list
}

// About returns two extra fingerprints under which to index a write whose match names a tenant and other claims: one
// for the tenant, and one for the other claims. Each is among the [Table.Fingerprints] of that half of the match, so a
// search of the audit log by tenant or by user finds the write. For any other match it returns nil.
func (t *Table) About(m Match) (list []Fingerprint) {
	iss, hasIssuer := m.Get("iss")
	tenant := t.Policy().settings(iss.s).roleClaims()[3] // the claim that names the tenant
	if _, ok := m.Get(tenant); !ok || len(m.claims) == 1 || hasIssuer && len(m.claims) == 2 {
		return nil
	}

	// Both halves keep the issuer. A search tries every class, so it does not matter that these are hashed as blocks.
	for _, tenantHalf := range [2]bool{true, false} {
		half := Match{claims: slices.DeleteFunc(slices.Clone(m.claims), func(c claim) bool {
			return c.name != "iss" && (c.name == tenant) != tenantHalf
		})}
		block := Revocation{Match: half, Shape: Shape{Names: half.Names()}, Class: ClassBlock}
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

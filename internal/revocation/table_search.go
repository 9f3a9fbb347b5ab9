package revocation

import (
	"cmp"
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

// Elements returns the values that a [Match] on the claim name is compared with, without those of actors: the elements
// of an array, or else the one value that [Claims.Find] returns. The caller must not change them.
func (c *Claims) Elements(name string) []Value {
	v := c.Find(name)
	if v.kind == KindArray {
		return c.elements(&v)
	}
	return []Value{v}
}

// Parties returns the token c and its actors, as a check looks them up.
func (p *Policy) Parties(c *Claims) []*Claims {
	list := []*Claims{c}
	for _, a := range c.actors() {
		list = append(list, a.withRoleClaims(p.settings(a.Issuer())))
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
		for _, name := range append(p.IssuerNames(), unlistedIssuer) {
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

// unlistedIssuer is the iss under which [Table.About] also files a write whose issuer the policy does not list by name.
// A search without an issuer could not guess the real one.
const unlistedIssuer = "*"

// maxSearchTenants is for how many elements of a token's array of tenants [Table.About] returns fingerprints.
const maxSearchTenants = 8

// About returns the fingerprints by which a search of the audit log finds a write, whether or not that is carried out:
// one for each of its user, session, client and tenant, and one for m without its tenant. Each is among the
// [Table.Fingerprints] of that part. An id comes from who, or else from m, or else from the first of the verified
// tokens that has it. A token may be nil.
func (t *Table) About(who Who, m Match, tokens ...*Claims) (list []Fingerprint) {
	p := t.Policy()
	add := func(parts ...Match) {
		for _, part := range parts {
			// The page of blocks searches for the fingerprints of blocks, and must not have to read every logout.
			shape := Shape{Names: part.Names(), Compared: IAT}
			cutoff := Revocation{Match: part, Shape: shape, Class: ClassIssuedBefore}
			if f := t.Record(cutoff).Fingerprint; !slices.Contains(list, f) {
				list = append(list, f)
			}
		}
	}

	iss, _ := m.Get("iss")
	iss = cmp.Or(iss, who.Issuer)
	names := p.settings(iss.s).roleClaims()
	for role, id := range [4]Value{who.User, who.Session, who.Client, who.Tenant} {
		var ids [4]Value
		ids[role] = cmp.Or(id, m.idOf(role, names[role]))
		for _, c := range tokens {
			if c != nil && ids[role].kind == KindMissing {
				own, _ := p.roleMatch(c, role) // empty if the token has no such id
				ids[role] = own.idOf(role, names[role])
				iss = cmp.Or(iss, p.issuerValues(c)["iss"])
			}
		}
		if ids[role].isID() {
			add(p.searchMatches(Who{iss, ids[0], ids[1], ids[2], ids[3], Match{}})...)
		}
	}

	for _, c := range tokens {
		if c == nil || c.Find(names[3]).kind != KindArray {
			continue
		}
		tenants := c.Elements(names[3])
		for _, id := range tenants[:min(len(tenants), maxSearchTenants)] {
			if id.isID() {
				add(p.searchMatches(Who{Issuer: iss, Tenant: id})...)
			}
		}
	}

	// A writer that is limited to a tenant adds it to every match.
	isTenant := func(c claim) bool { return c.name == names[3] }
	isOther := func(c claim) bool { return c.name != "iss" && !isTenant(c) }
	if slices.ContainsFunc(m.claims, isTenant) && slices.ContainsFunc(m.claims, isOther) {
		add(Match{claims: slices.DeleteFunc(slices.Clone(m.claims), isTenant)})
	}
	return list
}

// idOf returns the id that m has in a role: that of the configured claim, or else of a usual one.
func (m Match) idOf(role int, configured string) (id Value) {
	for _, c := range m.claims {
		if c.name == configured {
			return c.value
		}
		place, rank := fallbackFor(c.name)
		if c.name == knownClaims[rolePlaces[role]] || rank != 0 && place == rolePlaces[role] {
			id = c.value
		}
	}
	return id
}

// searchMatches returns the matches under which searches for who, with and without its issuer, look.
func (p *Policy) searchMatches(who Who) []Match {
	if who.Issuer.kind == KindString {
		name, _ := p.KnownIssuer(who.Issuer.s)
		who.Issuer = String(name)
	}
	place, _ := p.Find(who) // the id is valid
	if s, listed := p.Issuers[who.Issuer.s]; listed && !s.Former || who.Issuer.kind == KindMissing {
		return []Match{place.Match}
	}

	who.Issuer = Value{}
	anywhere, _ := p.Find(who)
	return []Match{place.Match, anywhere.Match.merged(Match{claims: []claim{{"iss", String(unlistedIssuer)}}})}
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

package revocation

import "slices"

// Names computes the part of a fingerprint that depends on a token, for one list of claim names. With it a program that holds many tokens finds those that a
// record concerns, without checking each. Create it with [Ring.Names]. It is immutable.
type Names struct {
	step step
}

// Names returns the Names of a shape, for records under a key. ok is false if the ring has no key with that number.
func (r Ring) Names(s Shape, number uint8) (*Names, bool) {
	if !r.has(number) {
		return nil, false
	}
	made := &shape{Shape: s, starts: r.starts(s.Names), names: newClaimNames(s.Names)}
	return &Names{newStep(made, number&1)}, true
}

// AppendBases appends the base fingerprints of a token and its actors. There is one for each value of an array. There is none if a claim is missing or cannot be
// compared.
func (n *Names) AppendBases(dst []Fingerprint, c *Claims) []Fingerprint {
	dst = n.appendBases(dst, c)
	for _, a := range c.actors() {
		for _, form := range a.forms(n.step.names) {
			if !form.concerned(n.step.names) {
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

// forms returns an actor in every way in which records with these names can mean it, because its issuer may name users and clients in any claim. A form too
// many costs no more than a check.
func (c *Claims) forms(names []claimName) []*Claims {
	list := []*Claims{c}
	for i := range names {
		if names[i].known == placeIssuer || names[i].known >= placeKey {
			continue
		}
		list = append(list, c.also(names[i].name, placeClient))
		user := c.also(names[i].name, placeUser)
		for j := range names { // the client may be in another claim, or in none of them
			if names[j].known != placeIssuer && names[j].known < placeKey {
				list = append(list, user.also(names[j].name, placeClient))
			}
		}
	}
	return list
}

func (n *Names) appendBases(dst []Fingerprint, c *Claims) []Fingerprint {
	for i := int32(0); ; i++ {
		behind, elems, outcome := n.step.hash(c, i)
		if outcome == KindMissing || elems == 0 || elems > maxCombinations {
			return dst
		}
		if outcome == KindString {
			dst = append(dst, behind.fingerprint())
		}
		if i+1 >= elems {
			return dst
		}
	}
}

// Tweak returns the difference between the base fingerprint of a token and the fingerprint of a record with this shape and class. [Fingerprint.Xor] applies
// and removes it.
func (s Shape) Tweak(c Class) Fingerprint { return tweak(s, c.group()) }

// Xor returns the XOR of two fingerprints.
func (f Fingerprint) Xor(t Fingerprint) Fingerprint { return f.xor(t) }

// Revokes reports whether records of a class can revoke a token. Unblocks and keeps cannot.
func (c Class) Revokes() bool { return c != ClassUnblock && c != ClassKeep }

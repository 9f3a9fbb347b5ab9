package node

import "github.com/revokd/revokd/revocation"

// EachStanding is [revocation.Table.EachStanding].
func (n *Node) EachStanding(fn func(revocation.Standing) bool) { n.table.EachStanding(n.Now(), fn) }

// Standing is [revocation.Table.Standing].
func (n *Node) Standing(f revocation.Fingerprint) (revocation.Standing, bool) {
	return n.table.Standing(f, n.Now())
}

// Overruled is [revocation.Table.Overruled].
func (n *Node) Overruled(s revocation.Standing, m revocation.Match) bool {
	return n.table.Overruled(s, m, n.Now())
}

// Rotating reports whether the node has two fingerprint keys.
func (n *Node) Rotating() bool { return len(n.table.Ring().Keys()) > 1 }

// About is [revocation.Table.About].
func (n *Node) About(m revocation.Match) []revocation.Fingerprint { return n.table.About(m) }

// AfterCutoff says whether the next login passes a cutoff for a match, as far as the node knows the tokens.
func (n *Node) AfterCutoff(m revocation.Match) revocation.Outlook {
	return n.seen.Outlook(n.Policy(), revocation.Revocation{Match: m, Class: revocation.ClassIssuedBefore}, n.Now())
}

// Also returns the fingerprints of the other spellings, if the request has written a rule that refuses later logins.
func (r Result) Also() []revocation.Fingerprint {
	if r.also == nil {
		return nil
	}
	return *r.also
}

// also returns the value for [Result.Also].
func (p *planned) also() *[]revocation.Fingerprint {
	var list []revocation.Fingerprint
	for i, r := range p.records[:len(p.records)-1] {
		if p.plan.Revocations[i].Stands() {
			list = append(list, r.Fingerprint)
		}
	}
	if list == nil {
		return nil
	}
	return new(list)
}

package revocation

import "slices"

// MaxActors is the largest number of actors in the act claim of a token. With more of them the verdict is Unknown.
const MaxActors = 16

// chain connects a delegated token with its actors. RFC 8693 nests them in act: who acts for the user, who acted before, and so on. A check looks up each actor
// like another user and client of the token. An actor has only its own claims, and those of the token stand behind them. A revocation of an actor can therefore
// name further claims and keep single tokens, and it compares the iat of the token.
type chain struct {
	actors  []*Claims // of a token, in the order of act: the latest first
	partial bool      // the token has more actors, or some that cannot be read
	token   *Claims   // of an actor
	index   int       // of an actor
}

// token returns the token that c is an actor of, or nil.
func (c *Claims) token() *Claims {
	if c.chain == nil {
		return nil
	}
	return c.chain.token
}

// actors returns the actors of a token.
func (c *Claims) actors() []*Claims {
	if c.chain == nil {
		return nil
	}
	return c.chain.actors
}

// Actors returns the number of actors in act.
func (c *Claims) Actors() int { return len(c.actors()) }

// actor adds an actor to a token. It returns nil if there are too many.
func (c *Claims) actor() *Claims {
	if len(c.chain.actors) == MaxActors {
		c.chain.partial = true
		return nil
	}
	a := &Claims{chain: &chain{token: c, index: len(c.chain.actors)}}
	c.chain.actors = append(c.chain.actors, a)
	return a
}

// setActors sets the actors of a token by their names alone.
func (c *Claims) setActors(names []Value) {
	c.chain = new(chain)
	for _, v := range names {
		c.nameActor(v)
	}
}

// nameActor adds an actor of which only the name is known. An empty value names nobody.
func (c *Claims) nameActor(v Value) {
	switch {
	case v.vacant():
	case !v.names():
		c.chain.partial = true
	default:
		if a := c.actor(); a != nil {
			a.known[placeUser] = v
			a.complete()
		}
	}
}

// complete ends the reading of an actor. Issuers name an agent by sub or by client_id, and those who revoke it may not know which. Either therefore stands for
// both.
func (c *Claims) complete() {
	user, client := &c.known[placeUser], &c.known[placeClient]
	if user.vacant() {
		*user = *client
	} else if client.vacant() {
		*client = *user
	}
	if iss := &c.known[placeIssuer]; iss.vacant() {
		*iss = missing
	}
}

// under returns an actor as its issuer would name it in a token: its user and its client are in the claims that the settings say.
func (c *Claims) under(s *Settings) *Claims {
	return c.also(s.UserClaim, placeUser).also(s.ClientClaim, placeClient)
}

// also returns an actor that has the value of a place under another name, too. An actor that has such a claim already stays as it is.
func (c *Claims) also(name string, place int) *Claims {
	if name == "" || name == knownClaims[place] || !c.known[place].names() {
		return c
	}
	n := newClaimName(name)
	if v := c.own(&n); v.kind != KindMissing {
		return c
	}
	made := *c
	made.others = slices.Clone(c.others)
	made.set(name, c.known[place])
	return &made
}

func (v *Value) vacant() bool { return v.kind == KindMissing || v.empty() }

// actors adds the actors in the value of act to p.token. An actor is an object, which may have an act of its own, or a text. Some issuers list the actors in an
// array. The first pass over the payload has checked the syntax.
func (p *parser) actors() error {
	switch p.peek() {
	case '[':
		p.pos++
		for p.space(); p.peek() != ']'; p.space() {
			if p.peek() == ',' {
				p.pos++
				p.space()
			}
			if err := p.actors(); err != nil {
				return err
			}
		}
		p.pos++
		return nil
	case '{':
		a, outer := p.token.actor(), p.claims
		if a == nil { // one too many, but claims of outer actors may follow
			_, err := p.value(1, false)
			return err
		}
		p.claims = a
		err := p.members("", 1, true)
		a.sort()
		a.complete()
		p.claims = outer
		return err
	}
	v, err := p.value(1, false)
	p.token.nameActor(v)
	return err
}

// own returns a claim of an actor itself, without those of the token. For a token it is the value that a match compares.
func (c *Claims) own(n *claimName) Value {
	if n.known >= 0 && n.known < placeKey {
		return c.known[n.known]
	}
	if c.chain != nil {
		alone := *c
		alone.chain = nil
		c = &alone
	}
	return *c.value(n)
}

// concerned reports whether records with these names can mean an actor. They must name one of its own claims, and the issuer alone is not enough. Records that
// identify a token or a key by reserved claims mean the token itself.
func (c *Claims) concerned(names []claimName) bool {
	found := false
	for i := range names {
		switch place := names[i].known; {
		case place >= placeKey:
			return false
		case place == placeIssuer || found:
		default:
			v := c.own(&names[i])
			found = v.kind != KindMissing
		}
	}
	return found
}

// follow goes on with the next actor of the token, and makes its first probes. It returns false after the last one.
func (p *Pending) follow() bool {
	token, next := p.claims, 0
	if of := p.claims.token(); of != nil {
		token, next = of, p.claims.chain.index+1
	}
	if next == len(token.chain.actors) {
		if token.chain.partial && p.cause == CauseNone {
			p.cause = CauseClaim
		}
		return false
	}
	a := token.chain.actors[next]
	named := a
	if a.known[placeIssuer].kind == KindMissing {
		named = token
	}
	settings := p.view.policy.settings(named.Issuer())
	p.claims, p.route, p.next, p.elem = a.under(settings), p.view.route(named), 0, 0
	if p.cause == CauseNone && !p.remembers(token, settings) {
		p.cause = CauseLifetime
	}
	if p.explained != nil {
		p.explained.actor = next + 1
	}
	p.plain = false
	p.fill()
	return true
}

// remembers reports whether a revocation of the actor would still be held. Its issuer has the settings s, and may keep revocations for a shorter time than that of
// the token.
func (p *Pending) remembers(token *Claims, s *Settings) bool {
	issued := p.issued
	if issued == unknownTime {
		issued = p.view.policy.settings(token.Issuer()).earliest(token)
	}
	return int64(p.now)*1000-issued <= s.memory(p.claims, issued)+int64(p.table.slack)*1000
}

package revocation

import "slices"

// MaxActors is the largest number of actors that are read from the act claim of a token. A token with more is never
// Active: its verdict is Unknown, unless it is Revoked.
const MaxActors = 16

// actorChain links a delegated token and its actors: the parties in the nested act claim (RFC 8693) that act, or have
// acted, for the user. Each actor has its own [Claims], and a check looks it up like another user and client of the
// token.
//
// An actor inherits the claims that it lacks from the token. So a cutoff for an actor compares the token's iat, can be
// limited to the token's tenant, and can exempt single tokens.
type actorChain struct {
	actors     []*Claims // in a token: its actors, the most recent first
	incomplete bool      // in a token: the list lacks some actors, because they are too many or unreadable
	token      *Claims   // in an actor: the token that names it
	index      int       // in an actor: its index in the token's actors
}

// Actors returns the number of parties that act for the user, according to the token's act claim.
func (c *Claims) Actors() int { return len(c.actors()) }

// actors returns the actors of the token c, the most recent first.
func (c *Claims) actors() []*Claims {
	if c.chain == nil {
		return nil
	}
	return c.chain.actors
}

// enclosingToken returns the token that names c in its act claim, or nil if c is not an actor.
func (c *Claims) enclosingToken() *Claims {
	if c.chain == nil {
		return nil
	}
	return c.chain.token
}

// ownValue is like [Claims.value], but an actor does not inherit the claims of its token.
func (c *Claims) ownValue(n *claimName) Value {
	if n.place >= 0 && n.place < placeKID {
		return c.known[n.place]
	}
	if c.chain != nil {
		alone := *c
		alone.chain = nil
		c = &alone
	}
	return *c.value(n)
}

// needsActorLookup reports whether a check must look up the actor c in the records that match on these claims. It must
// if the actor itself has one of the claims, other than iss; inherited claims were already looked up for the token.
// Records with a reserved claim, such as header.kid, never apply to an actor.
func (c *Claims) needsActorLookup(names []claimName) bool {
	found := false
	for i := range names {
		switch place := names[i].place; {
		case place >= placeKID:
			return false
		case place == placeIssuer || found:
		default:
			v := c.ownValue(&names[i])
			found = v.kind != KindMissing
		}
	}
	return found
}

// withRoleClaims returns the actor c with its user id also stored under s.UserClaim, and its client id under
// s.ClientClaim. Revocations name users and clients by those configured claims, such as uid, but an actor usually has
// only sub or client_id. It does not change c.
func (c *Claims) withRoleClaims(s *Settings) *Claims {
	return c.withIDCopiedTo(s.UserClaim, placeUser).withIDCopiedTo(s.ClientClaim, placeClient)
}

// withIDCopiedTo returns a copy of the actor c in which the claim name has the value of c.known[place]. It returns c
// itself if c has that claim already, or has no id at that place.
func (c *Claims) withIDCopiedTo(name string, place int) *Claims {
	if name == "" || name == knownClaims[place] || !c.known[place].isID() {
		return c
	}
	n := newClaimName(name)
	if v := c.ownValue(&n); v.kind != KindMissing {
		return c
	}

	clone := *c
	clone.others = slices.Clone(c.others)
	clone.set(name, c.known[place])
	return &clone
}

// readActors reads the value of act and adds its actors to p.enclosingToken. An actor is a string, or an object that
// may have an act of its own. Some issuers list the actors in an array. The first pass over the payload has checked the
// syntax.
func (p *parser) readActors() error {
	switch p.peek() {
	case '[':
		p.pos++
		for p.skipSpace(); p.peek() != ']'; p.skipSpace() {
			if p.peek() == ',' {
				p.pos++
				p.skipSpace()
			}
			if err := p.readActors(); err != nil {
				return err
			}
		}
		p.pos++
		return nil

	case '{':
		a := p.enclosingToken.addActor()
		outer := p.claims
		if a == nil { // over MaxActors: skip this one, but go on with the claims of the outer actors
			_, err := p.readValue(1, false)
			return err
		}
		p.claims = a
		err := p.readObject("", 1, true)
		a.sortOthers()
		a.fillActorDefaults()
		p.claims = outer
		return err
	}

	v, err := p.readValue(1, false)
	p.enclosingToken.addNamedActor(v)
	return err
}

// setActors replaces the actors of the token c by actors that have only a name.
func (c *Claims) setActors(names []Value) {
	c.chain = new(actorChain)
	for _, v := range names {
		c.addNamedActor(v)
	}
}

// addNamedActor adds an actor of which only the name is known. It ignores an empty or missing name. Any other value
// that is not an id marks the chain as incomplete.
func (c *Claims) addNamedActor(v Value) {
	switch {
	case v.isMissingOrEmpty():
	case !v.isID():
		c.chain.incomplete = true
	default:
		if a := c.addActor(); a != nil {
			a.known[placeUser] = v
			a.fillActorDefaults()
		}
	}
}

// addActor appends an empty actor to the token c and returns it. If c has MaxActors already, it marks the chain as
// incomplete and returns nil.
func (c *Claims) addActor() *Claims {
	if len(c.chain.actors) == MaxActors {
		c.chain.incomplete = true
		return nil
	}
	a := &Claims{chain: &actorChain{token: c, index: len(c.chain.actors)}}
	c.chain.actors = append(c.chain.actors, a)
	return a
}

// fillActorDefaults completes the actor c after its claims have been read. It copies sub to a missing client_id, or the
// reverse: issuers name an actor by either claim, and a caller who revokes it may not know which.
func (c *Claims) fillActorDefaults() {
	user, client := &c.known[placeUser], &c.known[placeClient]
	if user.isMissingOrEmpty() {
		*user = *client
	} else if client.isMissingOrEmpty() {
		*client = *user
	}

	// An actor with an empty iss inherits the issuer of its token.
	if iss := &c.known[placeIssuer]; iss.isMissingOrEmpty() {
		*iss = missingValue
	}
}

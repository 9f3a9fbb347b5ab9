package oracle

import (
	"fmt"
	"time"
)

// quirk changes the well-formed claims of a new token in the way that some careless issuer does.
type quirk func(*Issued)

func setClaim(name string, value func(*Issued) any) quirk {
	return func(t *Issued) { t.Claims[name] = value(t) }
}

func fixedClaim(name string, value any) quirk { return func(t *Issued) { t.Claims[name] = value } }

func dropClaim(name string) quirk { return func(t *Issued) { delete(t.Claims, name) } }

func onlyIf(is func(*Issued) bool, quirks ...quirk) quirk {
	return func(t *Issued) {
		for _, apply := range quirks {
			if is(t) {
				apply(t)
			}
		}
	}
}

func isRefresh(t *Issued) bool     { return t.Refresh }
func isOld(t *Issued) bool         { return t.old }
func isOtherDevice(t *Issued) bool { return t.device == otherDevice }

func userID(t *Issued) any    { return t.account.id }
func userLabel(t *Issued) any { return fmt.Sprint("user-", t.account.id) }
func userRow(t *Issued) any   { return t.account.row }

// sessionRow and tokenRow are database row numbers, which collide with the row numbers of users.
func sessionRow(t *Issued) any { return 3*t.account.row + t.device }
func tokenRow(t *Issued) any   { return fmt.Sprint(t.account.issuer.tokenCount) }

// clockAhead dates a token by a clock that is ahead by d.
func clockAhead(d time.Duration) quirk {
	return func(t *Issued) {
		t.Issued = At(t.Issued.From.Add(d))
		t.ahead = d > 0
	}
}

// mixedIDs returns a format that uses other for the rows that odd selects, and usual for the rest.
func mixedIDs(usual, other idFormat, odd func(row int) bool) idFormat {
	return func(row int) (any, string) {
		if odd(row) {
			return other(row)
		}
		return usual(row)
	}
}

// NewIssuers returns careful and careless issuers. The seed chooses their ids.
func NewIssuers(seed uint64) []*Issuer {
	s := newRandom(seed, 0)
	names := stringIDs("ann%d")
	noSID := dropClaim("sid")
	constant := func() any {
		return pick[any](s, "session", "mySessionID", "abc123", 1, "12345", "unique-token-identifier",
			"00000000-0000-0000-0000-000000000000")
	}
	var all []*Issuer
	add := func(name string, i Issuer, quirks ...quirk) {
		if i.ids == nil {
			i.ids = pick(s, plainIDs...)
		}
		i.Name = name
		i.quirks = quirks
		i.random = newRandom(seed, uint64(len(all)+1))
		all = append(all, &i)
	}

	add("careful", Issuer{Careful: true})
	add("careful without sessions", Issuer{Careful: true}, noSID)
	add("careful with rotation", Issuer{Careful: true, Rotates: true})
	add("callers hang up", Issuer{Careful: true, HangsUp: true})

	add("user in sid", Issuer{}, setClaim("sid", pick(s, userID, userLabel)))
	add("user in jti", Issuer{}, noSID, setClaim("jti", pick(s, userID, userLabel)))
	add("user in sid and jti", Issuer{}, setClaim("sid", userID), setClaim("jti", userID))
	add("constant sid", Issuer{}, fixedClaim("sid", constant()))
	add("constant jti", Issuer{}, noSID, fixedClaim("jti", constant()))
	add("constant sid and jti", Issuer{}, fixedClaim("sid", constant()), fixedClaim("jti", constant()))
	add("row in sid", Issuer{ids: integers}, setClaim("sid", sessionRow))
	add("row in jti", Issuer{ids: integers}, noSID, setClaim("jti", tokenRow))
	add("row of the user in jti", Issuer{ids: names}, noSID, setClaim("jti", userRow))
	add("row of the user in sid", Issuer{ids: names, hiddenSIDReuse: true}, setClaim("sid", userRow))
	add("constant UUID in sid", Issuer{hiddenSIDReuse: true, sharedSID: true}, fixedClaim("sid", s.uuid()))

	add("old tokens without sub", Issuer{mayMissTokens: true},
		onlyIf(isOld, dropClaim("sub"), noSID, setClaim("account", userID)))
	add("old tokens with a row in sub", Issuer{mayMissTokens: true, ids: pick(s, names, uuids)},
		onlyIf(isOld, setClaim("sub", userRow)))
	add("old tokens with a row in user_id", Issuer{mayMissTokens: true, ids: names},
		onlyIf(isOld, dropClaim("sub"), setClaim("user_id", userRow)))
	add("logout by row", Issuer{mayMissTokens: true, ids: names, logoutByRow: true})

	add("fast clock", Issuer{mayMissTokens: true}, clockAhead(5*time.Minute))
	add("one fast clock", Issuer{mayMissTokens: true}, onlyIf(isOtherDevice, clockAhead(5*time.Minute)))
	add("slow clock", Issuer{Lag: 2 * time.Second}, clockAhead(-2*time.Second))

	nameless := onlyIf(isRefresh, dropClaim("sub"))
	add("refresh without session", Issuer{mayMissTokens: true}, onlyIf(isRefresh, noSID))
	add("refresh without user", Issuer{mayMissTokens: true}, nameless)
	add("refresh without user, row in sid", Issuer{mayMissTokens: true}, nameless, setClaim("sid", sessionRow))
	add("refresh without user, user in sid", Issuer{mayMissTokens: true, ids: integers},
		nameless, setClaim("sid", userID))
	add("refresh without user, constant sid", Issuer{mayMissTokens: true}, nameless, fixedClaim("sid", constant()))
	add("refresh without user, 1 in sid", Issuer{mayMissTokens: true, ids: integers},
		nameless, fixedClaim("sid", 1)) // 1 is also the id of a user
	add("refresh with only a jti", Issuer{mayMissTokens: true, Rotates: true}, nameless, onlyIf(isRefresh, noSID))

	add("spent without session", Issuer{Rotates: true}, noSID)
	add("spent without ids", Issuer{Rotates: true}, noSID, dropClaim("jti"))
	add("spent with a row in jti", Issuer{Rotates: true}, noSID, setClaim("jti", tokenRow))
	add("spent with a row in sid", Issuer{Rotates: true}, setClaim("sid", sessionRow))

	ids := pick(s, [2]idFormat{stringIDs("auth0|%d"), stringIDs("samlp|acme|u%d@acme.test")},
		[2]idFormat{uuids, stringIDs("f:ldap:ann%d")}, [2]idFormat{names, stringIDs("133%d")})
	add("one odd user", Issuer{Careful: true, ids: mixedIDs(ids[0], ids[1], func(row int) bool { return row == 2 })})
	add("federated users", Issuer{
		Careful: true, twoIDFormats: true, ids: mixedIDs(ids[0], ids[1], func(row int) bool { return row%5 == 2 }),
	})
	return all
}

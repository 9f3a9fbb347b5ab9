package oracle

import (
	"fmt"
	"time"
)

// habit changes the well-formed claims of a new token in the way that some careless issuer does.
type habit func(*Issued)

func set(name string, value func(*Issued) any) habit {
	return func(t *Issued) { t.Claims[name] = value(t) }
}

func fixed(name string, value any) habit { return func(t *Issued) { t.Claims[name] = value } }

func drop(name string) habit { return func(t *Issued) { delete(t.Claims, name) } }

func where(is func(*Issued) bool, habits ...habit) habit {
	return func(t *Issued) {
		for _, h := range habits {
			if is(t) {
				h(t)
			}
		}
	}
}

func isRefresh(t *Issued) bool { return t.Refresh }
func isOld(t *Issued) bool     { return t.old }
func elsewhere(t *Issued) bool { return t.device == otherDevice }

func userID(t *Issued) any    { return t.of.id }
func userLabel(t *Issued) any { return fmt.Sprint("user-", t.of.id) }
func userRow(t *Issued) any   { return t.of.row }

// sessionRow and tokenRow are database row numbers, which collide with the row numbers of users.
func sessionRow(t *Issued) any { return 3*t.of.row + t.device }
func tokenRow(t *Issued) any   { return fmt.Sprint(t.of.issuer.made) }

// ahead dates a token by a clock that is ahead by d.
func ahead(d time.Duration) habit {
	return func(t *Issued) { t.Issued, t.ahead = At(t.Issued.From.Add(d)), d > 0 }
}

// except returns a format that uses other for the rows that odd selects, and usual for the rest.
func except(usual, other idFormat, odd func(row int) bool) idFormat {
	return func(row int) (any, string) {
		if odd(row) {
			return other(row)
		}
		return usual(row)
	}
}

// NewIssuers returns careful and careless issuers. The seed chooses their ids.
func NewIssuers(seed uint64) []*Issuer {
	s := newDice(seed, 0)
	names, noSID := texts("ann%d"), drop("sid")
	constant := func() any {
		return pick[any](s, "session", "mySessionID", "abc123", 1, "12345", "unique-token-identifier",
			"00000000-0000-0000-0000-000000000000")
	}
	var all []*Issuer
	add := func(name string, i Issuer, habits ...habit) {
		if i.ids == nil {
			i.ids = pick(s, plainIDs...)
		}
		i.Name, i.habits, i.dice = name, habits, newDice(seed, uint64(len(all)+1))
		all = append(all, &i)
	}

	add("careful", Issuer{Careful: true})
	add("careful without sessions", Issuer{Careful: true}, noSID)
	add("careful with rotation", Issuer{Careful: true, Rotates: true})
	add("callers hang up", Issuer{Careful: true, HangsUp: true})

	add("user in sid", Issuer{}, set("sid", pick(s, userID, userLabel)))
	add("user in jti", Issuer{}, noSID, set("jti", pick(s, userID, userLabel)))
	add("user in sid and jti", Issuer{}, set("sid", userID), set("jti", userID))
	add("constant sid", Issuer{}, fixed("sid", constant()))
	add("constant jti", Issuer{}, noSID, fixed("jti", constant()))
	add("constant sid and jti", Issuer{}, fixed("sid", constant()), fixed("jti", constant()))
	add("row in sid", Issuer{ids: integers}, set("sid", sessionRow))
	add("row in jti", Issuer{ids: integers}, noSID, set("jti", tokenRow))
	add("row of the user in jti", Issuer{ids: names}, noSID, set("jti", userRow))
	add("row of the user in sid", Issuer{ids: names, hidden: true}, set("sid", userRow))
	add("constant UUID in sid", Issuer{hidden: true, global: true}, fixed("sid", s.uuid()))

	add("old tokens without sub", Issuer{mixed: true}, where(isOld, drop("sub"), noSID, set("account", userID)))
	add("old tokens with a row in sub", Issuer{mixed: true, ids: pick(s, names, uuids)},
		where(isOld, set("sub", userRow)))
	add("old tokens with a row in user_id", Issuer{mixed: true, ids: names},
		where(isOld, drop("sub"), set("user_id", userRow)))
	add("logout by row", Issuer{mixed: true, ids: names, byRow: true})

	add("fast clock", Issuer{mixed: true}, ahead(5*time.Minute))
	add("one fast clock", Issuer{mixed: true}, where(elsewhere, ahead(5*time.Minute)))
	add("slow clock", Issuer{Lag: 2 * time.Second}, ahead(-2*time.Second))

	nameless := where(isRefresh, drop("sub"))
	add("refresh without session", Issuer{mixed: true}, where(isRefresh, noSID))
	add("refresh without user", Issuer{mixed: true}, nameless)
	add("refresh without user, row in sid", Issuer{mixed: true}, nameless, set("sid", sessionRow))
	add("refresh without user, user in sid", Issuer{mixed: true, ids: integers}, nameless, set("sid", userID))
	add("refresh without user, constant sid", Issuer{mixed: true}, nameless, fixed("sid", constant()))
	add("refresh without user, 1 in sid", Issuer{mixed: true, ids: integers}, nameless, fixed("sid", 1)) // also a user
	add("refresh with only a jti", Issuer{mixed: true, Rotates: true}, nameless, where(isRefresh, noSID))

	add("spent without session", Issuer{Rotates: true}, noSID)
	add("spent without ids", Issuer{Rotates: true}, noSID, drop("jti"))
	add("spent with a row in jti", Issuer{Rotates: true}, noSID, set("jti", tokenRow))
	add("spent with a row in sid", Issuer{Rotates: true}, set("sid", sessionRow))

	ids := pick(s, [2]idFormat{texts("auth0|%d"), texts("samlp|acme|u%d@acme.test")},
		[2]idFormat{uuids, texts("f:ldap:ann%d")}, [2]idFormat{names, texts("133%d")})
	add("one odd user", Issuer{Careful: true, ids: except(ids[0], ids[1], func(row int) bool { return row == 2 })})
	add("federated users", Issuer{
		Careful: true, twoIDs: true, ids: except(ids[0], ids[1], func(row int) bool { return row%5 == 2 }),
	})
	return all
}

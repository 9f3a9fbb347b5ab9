package access

import (
	"cmp"
	"crypto/subtle"
	"net"
	"os"
	"strconv"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/platform"
)

// Local limits the callers of a node that has neither TLS nor credentials. Its admins are the accounts that could read
// its files anyway, and whoever has Token. Everybody else on the machine is an application.
type Local struct {
	Token     string // empty: none
	TokenFile string // where admins find Token
}

// OwnAccount reports whether a user id is that of this process, or root's.
func OwnAccount(uid int) bool { return uid == 0 || uid == os.Geteuid() }

// localKind is the [Caller.anonymousKind] of the callers that [Local] tells apart.
const localKind = "local"

// tokenHolder is the caller that has sent [Local.Token].
var tokenHolder = new(Caller{
	Caller: admission.Caller{Name: "admin"}, Role: pki.RoleAdmin, anonymousKind: localKind,
}.asRemote())

// accountOf returns the caller at the other end of a loopback connection, or nil for an admin.
func (g *Guard) accountOf(c net.Conn) *Caller {
	switch uid, err := platform.PeerOwner(c); {
	case err != nil:
		return g.otherAccount("unknown")
	case OwnAccount(uid):
		return nil
	default:
		return g.otherAccount("uid-" + strconv.Itoa(uid))
	}
}

// otherAccount returns a caller with the role of an application. By default it may not unblock, because a block does
// not record whether an admin has made it.
func (g *Guard) otherAccount(name string) *Caller {
	c := Caller{Role: pki.RoleSubscriberWriter, anonymousKind: localKind}
	c.Name = name
	c.Actions = cmp.Or(g.cfg.AppActions, admission.Logout|admission.Block)
	c.Advice = "; call as the node's account or root, without a proxy, or send the token in the node's file " +
		"admin.token (--token-file), or allow it to all accounts of the machine with the node's --app-actions"
	return new(c.asRemote())
}

// identifyLocal returns the caller for a sender in the zone [Usual] of an open node. It is nil for an admin without a
// token. Any token but the admins' is ignored, so that an application may keep one that it needs elsewhere.
func (g *Guard) identifyLocal(s Sender) *Caller {
	switch local := g.cfg.Local; {
	case local == nil:
		return nil
	case s.Secret != "" && subtle.ConstantTimeCompare([]byte(s.Secret), []byte(local.Token)) == 1:
		return tokenHolder
	case s.account() == nil && s.Forwarded: // a proxy does not lend its account to its callers
		return g.otherAccount("proxy")
	}
	return s.account()
}

// IdentifyPerson is like [Guard.Identify], for pages with a sign-in. On an open node it accepts only admins, and the
// caller may be nil.
func (g *Guard) IdentifyPerson(s Sender) (*Caller, error) {
	if !g.Open() {
		return g.Identify(s)
	}
	if c := g.identifyLocal(s); c.Has(Admins) {
		return c, nil
	}
	return nil, refusal.ErrNoCredential
}

// AdminTokenFile returns the path of the file with which an admin signs in to an open node, or "".
func (g *Guard) AdminTokenFile() string { return cmp.Or(g.cfg.Local, new(Local)).TokenFile }

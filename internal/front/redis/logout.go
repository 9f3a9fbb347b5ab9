package redis

import (
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
)

var logoutScopes = map[string]service.LogoutScope{
	"SESSION": service.LogoutSession, "EVERYWHERE": service.LogoutEverywhere,
	"OTHER-DEVICES": service.LogoutOtherDevices,
}

// isLogout reports whether the pairs of keyword and value in args have the keyword LOGOUT.
func isLogout(args [][]byte) bool {
	for i := 0; i < len(args); i += 2 {
		if len(args[i]) == len("LOGOUT") && strings.EqualFold(string(args[i]), "LOGOUT") {
			return true
		}
	}
	return false
}

// logoutCommand answers REVOKD.REVOKE with LOGOUT. A logout may delay its reply until newly issued tokens are no longer
// covered by it, so it is not batched with other writes.
func (c *conn) logoutCommand(args [][]byte) {
	c.flushWrites()
	l, ok := c.parseLogout(args)
	if !ok {
		return
	}

	result, receipt, err := c.server.cfg.Writer.Logout(c.ctx, c.serviceCall(c.caller), l, service.Options{})
	if err != nil {
		c.appendError(c.countAndFormatError(err, true), nil)
		return
	}
	c.confirmedPeers = max(0, len(receipt.Confirmed)-1)
	c.appendOutcome(&result, receipt.After)
}

// parseLogout parses pairs of keyword and value. On failure it replies with an error.
func (c *conn) parseLogout(args [][]byte) (l service.LogoutRequest, ok bool) {
	var target [][]byte // the pairs that say whose tokens are meant
	var seen []string
	for pair := range slices.Chunk(args, 2) {
		word := strings.ToUpper(string(pair[0]))
		if len(pair) == 1 || slices.Contains(seen, word) ||
			!slices.Contains([]string{"LOGOUT", "REFRESH", "REASON"}, word) {
			target = append(target, pair...) // parseKeywords validates these below
			continue
		}

		seen = append(seen, word)
		switch value := string(pair[1]); word {
		case "LOGOUT":
			l.Scope, ok = logoutScopes[strings.ReplaceAll(strings.ToUpper(value), "_", "-")]
		case "REFRESH":
			l.RefreshToken = value
		default:
			l.Reason = wire.LogoutReason(value)
		}
	}
	if !ok {
		c.fail(errSyntax + ": LOGOUT is SESSION, EVERYWHERE or OTHER-DEVICES")
		return l, false
	}

	asked, ok := c.parseKeywords(request{}, target, "TOKEN")
	switch {
	case !ok:
	case asked.JWT != "":
		l.Token = asked.JWT
	case asked.User == "" || asked.JTI != "":
		c.fail(errSyntax + ": LOGOUT needs TOKEN or USER")
		return l, false
	default:
		o := asked.IDs.WriteRequest()
		l.Who, l.Err = o.Who, o.Err
	}
	return l, ok
}

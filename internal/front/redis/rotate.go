package redis

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
)

// rotateCommand answers REVOKD.ROTATE.
func (c *conn) rotateCommand(args [][]byte) {
	c.flushWrites() // an earlier command may have revoked the token

	asked := service.Renewal{Token: string(args[1]), Grace: service.DefaultGrace}
	if len(args) > 2 {
		if len(args) != 4 || !bytes.EqualFold(args[2], []byte("GRACE")) {
			c.fail(errSyntax + ": want " + c.command.syntax)
			return
		}
		seconds, err := strconv.ParseUint(string(args[3]), 10, 32)
		asked.Grace = time.Duration(seconds) * time.Second
		if err != nil {
			asked.Grace = 0 // the service refuses 0 with an error that states the limits
		}
	}

	answers, receipt, err := c.server.cfg.Writer.Rotate(c.ctx, c.serviceCall(c.caller), []service.Renewal{asked})
	switch a := &answers[0]; {
	case err != nil || a.Err != nil:
		c.refuseRotation(cmp.Or(err, a.Err))
	case a.Expired():
		c.appendRotation(service.Expired.String(), refusalText(refusal.Of(service.ErrTooOld)), a, "")
	case a.Turn == service.TurnUnknown:
		why := strings.TrimSuffix(a.Verdict.Cause.String()+": "+a.Hint, ": ")
		c.failWithError(denylist.Error("LOADING revokd cannot judge: " + why))
	case a.Turn == service.TurnReused || a.Turn == service.TurnRevoked:
		c.appendRotation(a.Turn.String(), a.Verdict.Rule.Reason.String(), a, receipt.After)
	default:
		c.appendRotation(a.Turn.String(), "", a, receipt.After)
	}
}

// refuseRotation replies to a failed rotation. An expired or invalid token is a normal outcome, after which the user
// has to log in again. Anything else is an error reply.
func (c *conn) refuseRotation(err error) {
	switch r := refusal.Of(err); {
	case r.Kind == "expired":
		c.appendRotation(service.Expired.String(), refusalText(r), &service.Rotation{}, "")
	case r.Code == refusal.InvalidArgument && r.Field != "grace", r.Kind == "not_yet_valid":
		c.appendRotation(service.Invalid.String(), refusalText(r), &service.Rotation{}, "")
	default:
		c.failWithError(err)
	}
}

// appendRotation appends the reply to REVOKD.ROTATE, with the claims for the next refresh token. after is the write's
// consistency token, or "" if there is none.
func (c *conn) appendRotation(outcome, reason string, a *service.Rotation, after string) {
	r := c.reply()
	r.mapHeader(6) // add new fields at the end: RESP2 clients read by position
	r.pair("outcome", outcome)
	r.pair("reason", reason)
	r.pair("sid", a.Next.Session)
	r.bulkString("gen")
	r.integer(int64(a.Next.Generation))
	r.bulkString("auth_time")
	r.integer(int64(a.Next.AuthTime))
	r.pair("after", after)
}

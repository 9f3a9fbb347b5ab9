package redis

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// rotateCommand answers REVOKD.ROTATE.
func (c *conn) rotateCommand(args [][]byte) {
	c.settle() // an earlier command may have revoked the token
	asked := service.Renewal{Token: string(args[1]), Grace: service.DefaultGrace}
	if len(args) > 2 {
		if len(args) != 4 || !bytes.EqualFold(args[2], []byte("GRACE")) {
			c.fail(errSyntax + ": want " + c.command.syntax)
			return
		}
		seconds, err := strconv.ParseUint(string(args[3]), 10, 16)
		if asked.Grace = time.Duration(seconds) * time.Second; err != nil {
			asked.Grace = 0 // the service names the limits
		}
	}
	answers, receipt, err := c.server.cfg.Writer.Rotate(c.ctx, c.call(c.caller), []service.Renewal{asked})
	switch a := &answers[0]; {
	case err != nil || a.Err != nil:
		c.refuseRotation(cmp.Or(err, a.Err))
	case a.Turn == service.TurnUnknown && a.Verdict.Cause == revocation.CauseExpired:
		c.rotation(service.Expired.String(), textOf(refusal.Of(service.ErrTooOld)), a, "")
	case a.Turn == service.TurnUnknown:
		c.refuse(errorLine("LOADING revokd cannot judge: " + strings.TrimSuffix(a.Verdict.Cause.String()+": "+a.Hint, ": ")))
	case a.Turn == service.TurnReused || a.Turn == service.TurnRevoked:
		c.rotation(a.Turn.String(), a.Verdict.Rule.Reason.String(), a, receipt.After)
	default:
		c.rotation(a.Turn.String(), "", a, receipt.After)
	}
}

// refuseRotation gives a fault of the token as an outcome, because the user has to log in again. All else is an error.
func (c *conn) refuseRotation(err error) {
	switch r := refusal.Of(err); {
	case r.Kind == "expired":
		c.rotation(service.Expired.String(), textOf(r), &service.Rotation{}, "")
	case r.Code == refusal.InvalidArgument && r.Field != "grace", r.Kind == "not_yet_valid":
		c.rotation(service.Invalid.String(), textOf(r), &service.Rotation{}, "")
	default:
		c.refuse(err)
	}
}

func (c *conn) rotation(outcome, reason string, a *service.Rotation, after string) {
	r := c.reply()
	r.pairs(6) // names that are added later come behind these
	r.pair("outcome", outcome)
	r.pair("reason", reason)
	r.pair("sid", a.Next.Session)
	r.text("gen")
	r.integer(int64(a.Next.Generation))
	r.text("auth_time")
	r.integer(int64(a.Next.AuthTime))
	r.pair("after", after)
}

package denylist

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Now is the time by a node's two clocks, in Unix milliseconds. They differ after the wall clock has jumped.
type Now struct {
	// Wall is the system clock. Guarded is the node's own clock, which filters out sudden jumps of the system clock.
	Wall, Guarded int64
}

// Options are the conditions and the expiry of SET, GETEX, EXPIRE and their variants.
type Options struct {
	NX, XX, GT, LT, Get, KeepTTL bool

	Until   int64 // the expiry in Unix milliseconds, or 0 if the command gives none
	Persist bool  // Redis would remove the expiry
	Delete  bool  // the expiry is past, so Redis would delete the key
}

// Forever stands for the expiry of a key without a TTL.
const Forever = math.MaxInt64

// expiryTolerance is the difference in milliseconds up to which two expiries are the same. Applications round their
// TTLs.
const expiryTolerance = 2000

// Changes reports whether the conditions of EXPIRE or PERSIST hold for a key that expires at end, in Unix milliseconds.
func (o *Options) Changes(end int64) bool {
	if o.NX && end != Forever || (o.XX || o.Persist) && end == Forever {
		return false
	}
	return (!o.GT || o.Until > end) && (!o.LT || o.Until < end)
}

// Shortens reports whether EXPIRE would take time from a revocation that ends at end, in Unix milliseconds. That of a
// whole token ends at the token's exp whatever TTL its key is given, so only a deletion counts for it.
func (o *Options) Shortens(end int64, wholeToken bool) bool {
	return o.Until < end-expiryTolerance && (o.Delete || !wholeToken)
}

// Options parses the options of a command that has the right number of arguments. Errors are of type [Error].
func (c *Command) Options(args [][]byte, now Now) (o Options, err error) {
	switch c.Name {
	case "SET":
		return c.parseSetOptions(args[3:], now)
	case "GETEX":
		return c.parseSetOptions(args[2:], now)
	case "EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT":
		return c.parseExpireOptions(args, now)
	case "SETEX":
		o.Until, err = c.Deadline(args[2], "EX", now)
	case "PSETEX":
		o.Until, err = c.Deadline(args[2], "PX", now)
	case "SETNX":
		o.NX = true
	case "GETSET":
		o.Get = true
	case "PERSIST":
		o.Persist = true
	case "DEL", "UNLINK", "SREM":
		o.Delete = true
	case "MSET":
		if len(args)%2 == 0 {
			err = WrongNumber(c.Name)
		}
	}
	return o, err
}

// parseSetOptions parses the options of SET and GETEX. If only the expiry is invalid, it returns the other options
// together with the error.
func (c *Command) parseSetOptions(args [][]byte, now Now) (o Options, err error) {
	set := c.Name == "SET"
	times := 0
	for i := 0; i < len(args); i++ {
		switch option := canonicalOption(args[i]); {
		case set && option == "NX":
			o.NX = true
		case set && option == "XX":
			o.XX = true
		case set && option == "GET":
			o.Get = true
		case set && option == "KEEPTTL":
			o.KeepTTL = true
			times++
		case !set && option == "PERSIST":
			o.Persist = true
			times++
		case (option == "EX" || option == "PX" || option == "EXAT" || option == "PXAT") && i+1 < len(args):
			i++
			o.Until, err = c.Deadline(args[i], option, now)
			times++
		default:
			return o, ErrSyntax
		}
	}

	if o.NX && o.XX || times > 1 {
		return o, ErrSyntax
	}
	return o, err
}

// canonicalOption returns arg in upper case if it is a known option such as "EX", and otherwise "". It does not
// allocate.
func canonicalOption(arg []byte) string {
	for _, name := range [...]string{"EX", "PX", "NX", "XX", "GET", "EXAT", "PXAT", "KEEPTTL", "PERSIST", "GT", "LT"} {
		if len(arg) == len(name) && strings.EqualFold(string(arg), name) {
			return name
		}
	}
	return ""
}

// expireUnits maps each variant of EXPIRE to the option of SET that has the same unit.
var expireUnits = map[string]string{"EXPIRE": "EX", "PEXPIRE": "PX", "EXPIREAT": "EXAT", "PEXPIREAT": "PXAT"}

// parseExpireOptions parses the expiry and the conditions of EXPIRE and its variants.
func (c *Command) parseExpireOptions(args [][]byte, now Now) (o Options, err error) {
	for _, a := range args[3:] {
		switch canonicalOption(a) {
		case "NX":
			o.NX = true
		case "XX":
			o.XX = true
		case "GT":
			o.GT = true
		case "LT":
			o.LT = true
		default:
			return o, Error("ERR Unsupported option " + string(a[:min(len(a), 128)]))
		}
	}

	switch n, notInteger := strconv.ParseInt(string(args[2]), 10, 64); {
	case o.NX && (o.XX || o.GT || o.LT):
		err = Error("ERR NX and XX, GT or LT options at the same time are not compatible")
	case o.GT && o.LT:
		err = Error("ERR GT and LT options at the same time are not compatible")
	case notInteger == nil && n <= 0:
		o.Delete = true
	default:
		o.Until, err = c.Deadline(args[2], expireUnits[c.Name], now)
		o.Delete = o.Until <= now.Wall
	}
	return o, err
}

// Longest caps the TTL of a revocation, in milliseconds. A node keeps a key that lasts so long for good.
const Longest = int64((revocation.Unlimited - time.Hour) / time.Millisecond)

// Deadline converts an expiry argument into Unix milliseconds. unit is EX, PX, EXAT or PXAT, as in SET.
func (c *Command) Deadline(text []byte, unit string, now Now) (ms int64, err error) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return 0, ErrInteger
	}

	scale := int64(1)
	if unit[0] == 'E' {
		scale = 1000
	}
	if n > 0 && n <= math.MaxInt64/scale {
		ms = n * scale
		if !strings.HasSuffix(unit, "AT") { // use the later clock, so that nothing expires early
			ms += max(now.Wall, now.Guarded)
		}
		if ms >= Year2000 { // a smaller number means that the client has used the wrong unit
			return min(ms, min(now.Wall, now.Guarded)+Longest), nil
		}
	}
	return 0, Error("ERR invalid expire time in '" + strings.ToLower(c.Name) + "' command")
}

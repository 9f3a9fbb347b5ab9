package redis

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// request is what a command asks for. It has either a JWT or ids.
type request struct {
	JWT   string
	Scope service.Scope // of the JWT
	service.IDs

	Cutoff     int64 // Unix milliseconds; 0: the ids decide
	Attachment *revocation.Attachment

	Until  int64 // Unix milliseconds; 0: as long as such a token can live
	Reason revocation.Reason
	Told   bool   // the answer has the result and the receipt
	After  string // only for checks: an earlier write that must not be missed
}

func (r *request) order() service.Order {
	o := service.Order{Target: service.ByToken, Token: r.JWT, Scope: r.Scope}
	if r.JWT == "" {
		o = r.IDs.Order()
	}
	o.ExpiresAt, o.Reason, o.IssuedBefore, o.Attachment = r.Until, r.Reason, r.Cutoff, r.Attachment
	if r.Cutoff != 0 { // the key ends when the client says so, and the cutoff when no earlier token is alive
		o.ExpiresAt, o.Attachment.Until = 0, r.Until
	}
	return o
}

// size returns the bytes of the value.
func (r *request) size() int {
	if r.Attachment == nil {
		return 0
	}
	return len(r.Attachment.Value)
}

// id returns what the request names.
func (r *request) id() string { return cmp.Or(r.JWT, r.JTI, r.User) }

// requestOf returns the revocation of what a key names.
func requestOf(name *Name) (r request) {
	switch {
	case name.JWT:
		r.JWT = string(name.ID)
	case name.User:
		r.User = string(name.ID)
	default:
		r.JTI = string(name.ID)
	}
	return r
}

// write carries out requests in as few writes as possible. A lone SET of an id shares a write with other clients.
func (c *conn) write(list []request) (all []service.Result, receipt service.Receipt, err error) {
	for rest := list; len(rest) > 0; {
		some := rest[:service.Fitting(rest, (*request).size)]
		rest = rest[len(some):]
		orders, o := make([]service.Order, len(some)), service.Options{FirstItem: 1, Patient: len(some) > 1}
		o.NoAfter = true
		for i := range some {
			orders[i], o.NoAfter = some[i].order(), o.NoAfter && !some[i].Told
		}
		o.Shared = len(list) == 1 && o.NoAfter && list[0].JWT == ""
		var results []service.Result
		if results, receipt, err = c.server.cfg.Writer.Write(c.ctx, c.call(c.caller), orders, o); err != nil {
			break
		}
		if len(some) == len(list) {
			return results, receipt, nil
		}
		all = append(all, results...)
	}
	return all, receipt, err
}

// revoke carries out revocations before the next answer is given. reply is the answer if all of them succeed. If it is
// empty, the answer describes the only one.
func (c *conn) revoke(reply string, list ...request) {
	if len(c.revocations)+len(list) > service.MaxOrders || c.replaces(list) {
		c.settle()
	}
	for i := range list {
		if r := &list[i]; r.Attachment != nil && len(c.promised) > 0 {
			c.pending[r.id()] = r.Attachment.Value
		}
	}
	c.revocations = append(c.revocations, list...)
	c.promised = append(c.promised, promise{len(list), reply})
}

// replaces reports whether requests give another value to an id whose write is still due. The orders of one write have
// no sequence.
func (c *conn) replaces(list []request) bool {
	if len(c.promised) == 1 { // a single command needs no map
		c.pending = map[string]string{}
		for i := range c.revocations {
			if r := &c.revocations[i]; r.Attachment != nil {
				c.pending[r.id()] = r.Attachment.Value
			}
		}
	}
	for i := range list {
		if value, ok := c.pending[list[i].id()]; ok && list[i].Attachment != nil && list[i].Attachment.Value != value {
			return true
		}
	}
	return false
}

// settle writes the revocations of earlier commands together, and answers those commands.
func (c *conn) settle() {
	if len(c.promised) == 0 {
		return
	}
	list, promised := c.revocations, c.promised
	c.revocations, c.promised, c.pending = reuse(list), reuse(promised), nil
	results, receipt, err := c.write(list)
	if err == nil {
		c.confirmed = max(0, len(receipt.Confirmed)-1)
	}
	clear(list)
	for _, p := range promised {
		failed := err
		if err == nil {
			for _, r := range results[:p.revocations] {
				if failed == nil {
					failed = r.Err
				}
			}
		}
		switch {
		case failed != nil:
			c.wrong(c.lineOf(failed, true), nil)
		case p.reply == "":
			c.outcome(&results[0], receipt.After)
		default:
			c.out.raw(p.reply)
		}
		if err == nil {
			results = results[p.revocations:]
		}
	}
}

// reuse returns the memory of a slice for the next commands, unless that is more than most connections need.
func reuse[T any](s []T) []T {
	if cap(s) > 256 {
		return nil
	}
	return s[:0]
}

// options are those of SET, GETEX and similar commands.
type options struct {
	nx, xx, get, keepTTL bool
	until                int64 // Unix milliseconds; 0: not stated

	time []byte // as stated, in units of so many milliseconds
	unit int64
	at   bool // it is a time, and no duration
}

// put revokes the token that a key names, or the earlier tokens of its user.
func (c *conn) put(key, value []byte, o options, reply string) {
	r, ok := c.revocation(key, value)
	if !ok {
		return
	}
	if r.JWT == "" { // which says itself how long it lives
		r.Until = o.until
	}
	if o.nx || o.xx || o.get || o.keepTTL {
		c.putIf(key, r, o, reply)
		return
	}
	c.revoke(reply, r)
}

// revocation returns what it means to give a value to a key. It answers if that is refused.
func (c *conn) revocation(key, value []byte) (r request, ok bool) {
	e, err := c.server.keys.Entry(key, value)
	if err != nil {
		c.refuse(err)
		return r, false
	}
	if e.wrapped && !c.server.wrapped.Load() {
		c.server.wrapped.Store(true)
	}
	attachment := e.Attachment // a copy, so that the rest of e stays on the stack
	r = requestOf(&e.Name)
	r.Cutoff, r.Attachment = e.Cutoff, &attachment
	return r, true
}

// prolonged returns the request that makes a key and its value last until a time. ok is false if the key has a JWT,
// which says itself how long it lives.
func (c *conn) prolonged(e *keyState, until int64) (r request, ok bool) {
	if e.time != "" {
		entry, err := c.server.keys.Entry(e.key, []byte(e.time))
		r, ok = requestOf(&entry.Name), err == nil
		r.Cutoff, r.Attachment, r.Until = entry.Cutoff, &entry.Attachment, until
		return r, ok
	}
	name, _ := c.server.keys.Find(e.key)
	r = requestOf(&name)
	r.Attachment = &revocation.Attachment{Name: string(e.key), Group: string(appendGroup(nil, name.Prefix)), Extend: true}
	r.Until = until
	return r, !name.JWT
}

// valueText returns the value of a key as an answer.
func (c *conn) valueText(e *keyState) string {
	r := replies{v3: c.out.v3}
	if e.revoked {
		r.text(c.valueOf(e))
	} else {
		r.null()
	}
	return string(r.b)
}

func (c *conn) set(args [][]byte) {
	if o, ok := c.options(args[3:], "set"); ok && c.end(&o, "set") {
		c.put(args[1], args[2], o, okReply)
	}
}

func (c *conn) setex(args [][]byte)  { c.setFor(args, "setex", 1000) }
func (c *conn) psetex(args [][]byte) { c.setFor(args, "psetex", 1) }

func (c *conn) setFor(args [][]byte, name string, unit int64) {
	if until, ok := c.deadline(args[2], name, unit, false); ok {
		c.put(args[1], args[3], options{until: until}, okReply)
	}
}

func (c *conn) setnx(args [][]byte)  { c.put(args[1], args[2], options{nx: true}, oneReply) }
func (c *conn) getset(args [][]byte) { c.put(args[1], args[2], options{get: true}, okReply) }

func (c *conn) mset(args [][]byte) {
	if len(args)%2 == 0 {
		c.fail(wrongNumber("mset"))
		return
	}
	list, places, ids := make([]request, 0, len(args)/2), map[string]int{}, map[string]bool{}
	for i := 1; i < len(args); i += 2 {
		r, ok := c.revocation(args[i], args[i+1])
		if !ok {
			return
		}
		if ids[r.id()] {
			r.Attachment.Group = "" // one revocation can name only one shared value
		}
		ids[r.id()] = true
		switch at, twice := places[r.Attachment.Name]; {
		case !twice:
			places[r.Attachment.Name], list = len(list), append(list, r)
		case r.Cutoff >= list[at].Cutoff:
			list[at] = r
		}
	}
	c.revoke(okReply, list...)
}

// options reads the options of SET and GETEX. It answers if one is wrong.
func (c *conn) options(args [][]byte, command string) (o options, ok bool) {
	set := command == "set"
	times := 0
	for i := 0; i < len(args); i++ {
		switch option := optionOf(args[i]); {
		case set && option == "NX":
			o.nx = true
		case set && option == "XX":
			o.xx = true
		case set && option == "GET":
			o.get = true
		case set && option == "KEEPTTL":
			o.keepTTL = true
			times++
		case !set && option == "PERSIST":
			times++
		case units[option] != 0 && i+1 < len(args):
			o.unit, o.at = units[option], len(option) > len("EX")
			i++
			o.time = args[i]
			times++
		default:
			times = 2 // is never right
		}
	}
	if o.nx && o.xx || times > 1 {
		c.fail(errSyntax)
		return o, false
	}
	return o, true
}

// optionOf returns an option of SET or GETEX in capitals, or "". It allocates nothing.
func optionOf(arg []byte) string {
	for _, name := range [...]string{"EX", "PX", "NX", "XX", "GET", "EXAT", "PXAT", "KEEPTTL", "PERSIST"} {
		if len(arg) == len(name) && strings.EqualFold(string(arg), name) {
			return name
		}
	}
	return ""
}

// end finds out until when a key is to last. It answers if the time is wrong.
func (c *conn) end(o *options, command string) (ok bool) {
	if o.time == nil {
		return true
	}
	o.until, ok = c.deadline(o.time, command, o.unit, o.at)
	return ok
}

// units are the milliseconds in the times of options.
var units = map[string]int64{"EX": 1000, "PX": 1, "EXAT": 1000, "PXAT": 1}

// deadline reads a time in Unix milliseconds, which the client states as a number of units. It answers if there is
// none.
func (c *conn) deadline(text []byte, command string, unit int64, at bool) (ms int64, ok bool) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		c.fail(errInteger)
		return 0, false
	}
	if n > 0 && n <= math.MaxInt64/unit {
		wall, guarded := c.server.cfg.Checker.Clocks()
		if ms = n * unit; !at { // if the clocks differ, the later one ends nothing too early
			ms += max(wall, guarded)
		}
		if ms >= year2000 { // an earlier time has another unit
			return min(ms, min(wall, guarded)+longest), true
		}
	}
	c.fail("ERR invalid expire time in '" + command + "' command")
	return 0, false
}

// longest is how far ahead a revocation may end. Some applications state ten years and mean for ever, and no token that
// can be judged lives longer.
const longest = int64((revocation.MaxCeiling - time.Hour) / time.Millisecond)

const year2000 = 946_684_800_000 // Unix milliseconds

func (c *conn) getex(args [][]byte) {
	o, ok := c.options(args[2:], "getex")
	if !ok {
		return
	}
	e, err := c.look(args[1])
	if err != nil {
		c.refuse(err)
		return
	}
	if e.revoked && !c.end(&o, "getex") { // Redis looks at the key first
		return
	}
	if e.revoked && o.until > e.until*1000 {
		if r, ok := c.prolonged(&e, o.until); ok {
			c.revoke(c.valueText(&e), r)
			return
		}
	}
	c.value(&e)
}

func (c *conn) expire(args [][]byte)    { c.extend(args, "expire", 1000, false) }
func (c *conn) pexpire(args [][]byte)   { c.extend(args, "pexpire", 1, false) }
func (c *conn) expireAt(args [][]byte)  { c.extend(args, "expireat", 1000, true) }
func (c *conn) pexpireAt(args [][]byte) { c.extend(args, "pexpireat", 1, true) }

// extend makes a revocation last longer. It never ends sooner.
func (c *conn) extend(args [][]byte, command string, unit int64, at bool) {
	nx, xx, gt, lt := false, false, false, false
	for _, a := range args[3:] {
		switch strings.ToUpper(string(a)) {
		case "NX":
			nx = true
		case "XX":
			xx = true
		case "GT":
			gt = true
		case "LT":
			lt = true
		default:
			c.fail("ERR Unsupported option " + cut(a, 128))
			return
		}
	}
	switch {
	case nx && (xx || gt || lt):
		c.fail("ERR NX and XX, GT or LT options at the same time are not compatible")
		return
	case gt && lt:
		c.fail("ERR GT and LT options at the same time are not compatible")
		return
	}
	n, err := strconv.ParseInt(string(args[2]), 10, 64)
	if err != nil {
		c.fail(errInteger)
		return
	}
	var until int64
	if n > 0 { // otherwise the key would end at once
		var ok bool
		if until, ok = c.deadline(args[2], command, unit, at); !ok {
			return
		}
	}
	e, err := c.look(args[1])
	if err == errNoToken && c.server.keys.IsSet(args[1]) { // each member has its own end
		err = nil
	}
	if err != nil {
		c.refuse(err)
		return
	}
	end := (until + 999) / 1000 // in whole seconds, as it is kept
	if e.revoked && !nx && !lt && (end > e.until || end == e.until && !gt) {
		if r, ok := c.prolonged(&e, until); ok {
			c.revoke(oneReply, r)
			return
		}
	}
	c.reply().integer(0)
}

// keepAll answers commands that would end a revocation, or make it last forever. Nothing has changed.
func (c *conn) keepAll(args [][]byte) {
	for _, key := range args[1:] {
		name, ok := c.server.keys.Find(key)
		if !ok {
			c.refuse(c.server.keys.unknown(key))
			return
		}
		if name.Neutral && c.command.name != "PERSIST" { // the client may take the key for a session that has ended
			c.settle()
			if a, err := c.judge(&name); err != nil || a.Status == service.Revoked {
				c.refuse(cmp.Or[error](err, errEnds))
				return
			}
		}
	}
	c.reply().integer(0)
}

package redis

import (
	"context"
	"errors"
	"net"
	"strings"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// conn is a connection with the state that Redis keeps for a client.
type conn struct {
	server *Server
	ctx    context.Context // of the commands
	net    net.Conn
	socket socket // the same connection as net, or nil
	id     int64
	name   string

	identity
	ids     service.IDs // of the question that is being asked
	scratch service.Scratch
	wanted  service.Wanted // the value that is being read
	group   []byte         // memory for it
	room    [128]byte
	shared  revocation.LastRead

	in      reader
	out     replies
	backlog backlog
	command *command // that is being carried out
	closing bool     // after the answers that are due

	// Revocations of commands that follow each other are written together, before the next answer.
	revocations []request
	promised    []promise
	pending     map[string]string // their values by id, from the second command on
	confirmed   int               // other nodes that hold the last write

	transaction *transaction // nil outside of MULTI
	watched     []watched
	kept        int        // bytes of both; see Server.kept
	found       []keyState // by the command that is being carried out
}

// promise is the answer to a command whose revocations are not written yet.
type promise struct {
	revocations int
	reply       string // if all of them were written; empty: what became of the only one
}

// flushAt is the size at which answers are sent before more commands are carried out.
const flushAt = 32 << 10

// serve carries out commands until the client or the server ends the connection.
func (c *conn) serve() {
	c.in.known = c.needsNoLogin()
	for !c.in.known { // a stranger gets no socket, because Close must not wait when a new client takes its place
		if c.turn() == ended {
			return
		}
	}
	if c.socket = direct(c.net); c.socket != nil {
		c.net = c.socket
		c.socket.serve(c.turn)
		return
	}
	for c.turn() != ended {
	}
}

// survive ends only this connection after a panic. It must be deferred.
func (c *conn) survive() {
	if p := recover(); p != nil {
		name := ""
		if c.command != nil {
			name = c.command.name
		}
		c.closing = true
		c.server.cfg.Server.Panicked("redis "+name, p)
	}
}

// turn reads once and carries out the commands that have arrived. It sends their answers together.
func (c *conn) turn() (p progress) {
	err := c.in.fill(c.net)
	if errors.Is(err, errBuffers) {
		c.fail(errMemory)
	}
	for c.closing = err != nil; !c.closing; {
		args, err := c.in.command()
		switch {
		case err != nil:
			c.reply().fail("ERR " + err.Error())
			c.closing = true
		case args != nil:
			c.execute(args)
			c.command, p = nil, answered
		case c.server.ending.Load():
			c.closing = true
		default:
			c.in.shrink()
			if !c.send() {
				return ended
			}
			return p
		}
	}
	c.send()
	return ended
}

// send carries out what is due and sends the answers.
func (c *conn) send() (ok bool) {
	c.settle()
	rest := c.out.b
	if len(rest) > 0 && c.socket != nil && c.backlog.idle() {
		rest = c.socket.offer(rest)
	}
	room := len(rest) == 0 || c.backlog.add(c.net, rest)
	if c.out.b = c.out.b[:0]; cap(c.out.b) > 2*flushAt {
		c.out.b = nil
	}
	return room && c.in.known || c.backlog.drain() // a stranger gets no memory for a backlog
}

// reply returns the place for the next answer, behind those of earlier commands.
func (c *conn) reply() *replies {
	if len(c.promised) > 0 {
		c.settle()
	}
	if len(c.out.b) >= flushAt && !c.send() {
		c.closing = true
	}
	return &c.out
}

// fail answers with an error. A write that the front refuses may be a lost logout, so it gets a line in the audit.
func (c *conn) fail(text string) {
	c.reply()
	c.wrong(text, c.command)
	if c.command != nil && c.command.writes {
		c.server.cfg.Writer.Refused(c.ctx, c.call(c.caller), errCommand)
	}
}

// wrong appends an error at this place, and counts it. cmd may be nil.
func (c *conn) wrong(text string, cmd *command) {
	c.out.fail(text)
	c.server.refusals.heard(text, cmd)
	code, _, _ := strings.Cut(text, " ")
	c.server.counters.errors.WithLabelValues(code).Inc()
}

// refuse answers a read with an error.
func (c *conn) refuse(err error) {
	c.fail(c.lineOf(err, false))
}

// execute carries out a command, or keeps it for the end of a transaction.
func (c *conn) execute(args [][]byte) {
	cmd := find(args[0])
	c.command = cmd
	switch {
	case cmd == nil && isHTTP(args[0]):
		c.closing = true // a web page wants to send commands through the browser of its reader
	case cmd == nil:
		var why errorLine
		if c.command, why = unknown(args); c.command != nil && c.command.writes && c.allow(true) != nil {
			c.command = nil // allow has recorded the refusal
		}
		c.reject(string(why))
	case !cmd.takes(len(args)):
		c.reject(wrongNumber(cmd.name))
	case !cmd.free && !c.allowed(cmd.writes):
	case c.transaction != nil && !cmd.controls:
		c.enqueue(cmd, args)
	default:
		c.run(cmd, args)
	}
}

// reject answers a command that is not carried out, which ends a transaction.
func (c *conn) reject(text string) {
	c.fail(text)
	if t := c.transaction; t != nil {
		c.forget()
		c.transaction, t.queue, t.failed = t, nil, true
	}
}

func (c *conn) run(cmd *command, args [][]byte) {
	c.command = cmd
	if cmd.free {
		c.settle() // the client may become another one, which did not ask for earlier revocations
	}
	c.server.counters.calls[cmd.index].Inc()
	cmd.run(c, args)
}

// allowed reports whether the client may read, or also write, and otherwise answers.
func (c *conn) allowed(write bool) bool {
	if err := c.allow(write); err != nil {
		c.command = nil // allow has recorded the refusal
		c.reject(c.lineOf(err, write))
		return false
	}
	c.in.known = true
	return true
}

// isHTTP recognises a request of a browser by its method or its first header.
func isHTTP(name []byte) bool {
	return strings.EqualFold(string(name), "POST") || strings.EqualFold(string(name), "Host:")
}

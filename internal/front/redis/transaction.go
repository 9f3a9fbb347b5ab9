package redis

import (
	"bytes"
	"hash/maphash"
	"unsafe"
)

// transaction has the commands between MULTI and EXEC.
type transaction struct {
	queue  []queued
	size   int
	writes bool // it has a command that writes
	failed bool // a command was refused, so none is carried out
}

const (
	maxTransaction = 4 << 20  // bytes for the commands of a transaction
	maxKept        = 64 << 20 // bytes for the transactions and the watched keys of all connections
	// freelyKept is what a connection may keep beyond that. A few clients then cannot stop the logouts of all others.
	freelyKept = 4 << 10
)

// keep reserves memory until the end of a transaction. It answers if there is none.
func (c *conn) keep(size int) (ok bool) {
	if c.server.kept.Add(int64(size)) > maxKept && c.kept+size > freelyKept {
		c.server.kept.Add(-int64(size))
		c.reject(errKept)
		return false
	}
	c.kept += size
	return true
}

// forget ends the transaction and the watching of keys.
func (c *conn) forget() {
	c.server.kept.Add(-int64(c.kept))
	c.transaction, c.watched, c.kept = nil, nil, 0
}

type queued struct {
	command *command
	args    [][]byte
}

// watched is a key as it was at WATCH.
type watched struct {
	key []byte
	keyVersion
}

// keyVersion is what can change about a key.
type keyVersion struct {
	revoked bool
	until   int64
	value   uint64 // a hash
}

func (c *conn) versionOf(e *keyState) keyVersion {
	if !e.revoked {
		return keyVersion{}
	}
	return keyVersion{true, e.until, maphash.String(c.server.locks.seed, c.valueOf(e))}
}

func (c *conn) multi([][]byte) {
	if c.transaction != nil {
		c.fail("ERR MULTI calls can not be nested")
		return
	}
	c.reply().ok() // also answers earlier commands, whose errors do not concern the transaction
	c.transaction = new(transaction)
}

// enqueue keeps a command for EXEC.
func (c *conn) enqueue(cmd *command, args [][]byte) {
	t := c.transaction
	size := int(unsafe.Sizeof(queued{}))
	for _, a := range args {
		size += int(unsafe.Sizeof(a)) + len(a)
	}
	t.size, t.writes = t.size+size, t.writes || cmd.writes
	switch {
	case t.size > maxTransaction || len(t.queue) == maxArgs:
		c.reject("ERR the transaction is too long")
		return
	case t.failed:
		c.reply().simple("QUEUED")
		return
	case !c.keep(size):
		return
	}
	kept := make([][]byte, len(args))
	for i, a := range args {
		kept[i] = bytes.Clone(a)
	}
	t.queue = append(t.queue, queued{cmd, kept})
	c.reply().simple("QUEUED")
}

// exec carries out the commands of a transaction, unless a watched key has changed. Plain writes that follow each other
// are one durable write.
func (c *conn) exec([][]byte) {
	t, watched := c.transaction, c.watched
	if t == nil {
		c.fail("ERR EXEC without MULTI")
		return
	}
	c.transaction = nil
	defer c.forget()
	abort := func(why string) {
		if c.fail(why); t.writes { // a logout may be lost
			c.server.cfg.Writer.Refused(c.ctx, c.call(c.caller), errCommand)
		}
	}
	if t.failed {
		abort(errExecAbort)
		return
	}
	for _, w := range watched {
		e, err := c.look(w.key)
		if err != nil {
			abort(c.lineOf(err, false))
			return
		}
		if c.versionOf(&e) != w.keyVersion {
			c.reply().nullArray()
			return
		}
	}
	c.reply().array(len(t.queue))
	for _, q := range t.queue {
		if q.command.free || c.allowed(q.command.writes) { // who the client is may have changed
			c.run(q.command, q.args)
		}
	}
}

func (c *conn) discard([][]byte) {
	if c.transaction == nil {
		c.fail("ERR DISCARD without MULTI")
		return
	}
	c.forget()
	c.reply().ok()
}

func (c *conn) watch(args [][]byte) {
	size := 0
	for _, w := range c.watched {
		size += len(w.key)
	}
	more := 0
	for _, key := range args[1:] {
		size += len(key)
		more += len(key) + int(unsafe.Sizeof(watched{}))
	}
	switch {
	case c.transaction != nil:
		c.fail("ERR WATCH inside MULTI is not allowed")
		return
	case len(c.watched)+len(args) > maxArgs || size > maxCommand:
		c.fail("ERR too many watched keys")
		return
	case !c.lookAll(args[1:]) || !c.keep(more):
		return
	}
	for i, key := range args[1:] {
		c.watched = append(c.watched, watched{bytes.Clone(key), c.versionOf(&c.found[i])})
	}
	c.reply().ok()
}

func (c *conn) unwatch([][]byte) {
	c.forget() // in a transaction it is carried out by EXEC
	c.reply().ok()
}

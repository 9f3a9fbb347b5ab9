package redis

import (
	"bytes"
	"unsafe"
)

// transaction has the commands between MULTI and EXEC.
type transaction struct {
	queue  []queued
	size   int
	failed bool // a command was refused, so none is carried out
}

// maxTransaction is the memory for the commands of a transaction in bytes.
const maxTransaction = 4 << 20

type queued struct {
	command *command
	args    [][]byte
}

// watched is a key as it was at WATCH.
type watched struct {
	key []byte
	keyState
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
	for _, a := range args {
		t.size += int(unsafe.Sizeof(a)) + len(a)
	}
	if t.size > maxTransaction || len(t.queue) == maxArgs {
		t.queue = nil
		c.reject("ERR the transaction is too long")
		return
	}
	if t.failed {
		c.reply().simple("QUEUED")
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
	c.transaction, c.watched = nil, nil
	if t.failed {
		c.fail(errExecAbort)
		return
	}
	for _, w := range watched {
		e, err := c.look(w.key)
		if err != nil {
			c.refuse(err)
			return
		}
		if e.revoked != w.revoked || e.until != w.until {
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
	c.transaction, c.watched = nil, nil
	c.reply().ok()
}

func (c *conn) watch(args [][]byte) {
	size := 0
	for _, w := range c.watched {
		size += len(w.key)
	}
	for _, key := range args[1:] {
		size += len(key)
	}
	switch {
	case c.transaction != nil:
		c.fail("ERR WATCH inside MULTI is not allowed")
		return
	case len(c.watched)+len(args) > maxArgs || size > maxCommand:
		c.fail("ERR too many watched keys")
		return
	case !c.lookAll(args[1:]):
		return
	}
	for i, key := range args[1:] {
		c.watched = append(c.watched, watched{bytes.Clone(key), keyState{revoked: c.found[i].revoked, until: c.found[i].until}})
	}
	c.reply().ok()
}

func (c *conn) unwatch([][]byte) {
	c.watched = nil
	c.reply().ok()
}

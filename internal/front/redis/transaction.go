package redis

import (
	"bytes"
	"hash/maphash"
	"unsafe"
)

// transaction has the commands between MULTI and EXEC.
type transaction struct {
	queue     []queuedCommand
	size      int  // bytes that the commands take
	hasWrites bool // at least one of the commands writes
	failed    bool // a command was refused, so none is carried out
}

const (
	maxTransactionBytes = 4 << 20  // limits the bytes of one transaction's commands
	maxReservedBytes    = 64 << 20 // limits the bytes of all connections' transactions and watched keys
	// guaranteedBytes is the number of bytes that a connection may reserve even when maxReservedBytes is reached, so
	// that a few clients cannot block the logouts of all others.
	guaranteedBytes = 4 << 10
)

// reserveMemory reserves memory until the end of the transaction. If there is none left, it replies with an error.
func (c *conn) reserveMemory(size int) (ok bool) {
	if c.server.reservedBytes.Add(int64(size)) > maxReservedBytes && c.reservedBytes+size > guaranteedBytes {
		c.server.reservedBytes.Add(-int64(size))
		c.failAndAbortTransaction(errTransactionMemory)
		return false
	}
	c.reservedBytes += size
	return true
}

// resetTransaction discards the transaction and the watched keys, and releases their memory.
func (c *conn) resetTransaction() {
	c.server.reservedBytes.Add(-int64(c.reservedBytes))
	c.transaction = nil
	c.watched = nil
	c.reservedBytes = 0
}

type queuedCommand struct {
	command *command
	args    [][]byte
}

// watchedKey is a key as it was at WATCH.
type watchedKey struct {
	key []byte
	keyVersion
}

// keyVersion is the state of a key that EXEC compares to detect a change.
type keyVersion struct {
	revoked   bool
	expiresAt int64
	valueHash uint64 // a hash of the key's value
}

func (c *conn) versionOf(e *keyState) keyVersion {
	if !e.revoked {
		return keyVersion{}
	}
	value, _ := c.storedValue(e)
	return keyVersion{true, e.expiresAt, maphash.String(c.server.locks.seed, value)}
}

func (c *conn) multi([][]byte) {
	if c.transaction != nil {
		c.fail("ERR MULTI calls can not be nested")
		return
	}
	// This also writes and answers the batched commands, before the transaction begins.
	c.reply().ok()
	c.transaction = new(transaction)
}

func (c *conn) enqueue(cmd *command, args [][]byte) {
	t := c.transaction
	size := int(unsafe.Sizeof(queuedCommand{}))
	for _, a := range args {
		size += int(unsafe.Sizeof(a)) + len(a)
	}
	t.size += size
	t.hasWrites = t.hasWrites || cmd.Writes

	switch {
	case t.size > maxTransactionBytes || len(t.queue) == maxArgs:
		c.failAndAbortTransaction("ERR the transaction is too long")
		return
	case t.failed:
		c.reply().simple("QUEUED")
		return
	case !c.reserveMemory(size):
		return
	}

	// Copy the arguments, which point into the read buffer.
	kept := make([][]byte, len(args))
	for i, a := range args {
		kept[i] = bytes.Clone(a)
	}
	t.queue = append(t.queue, queuedCommand{cmd, kept})
	c.reply().simple("QUEUED")
}

// exec runs the commands of a transaction, unless a watched key has changed. Consecutive unconditional writes are
// batched into one durable write.
func (c *conn) exec([][]byte) {
	t := c.transaction
	watched := c.watched
	if t == nil {
		c.fail("ERR EXEC without MULTI")
		return
	}
	c.transaction = nil
	defer c.resetTransaction()

	abort := func(why string) {
		c.fail(why)
		if t.hasWrites { // the aborted write may have been a logout, so audit it
			c.server.cfg.Writer.AuditRefusal(c.ctx, c.serviceCall(c.caller), errRefusedCommand)
		}
	}
	if t.failed {
		abort(errExecAbort)
		return
	}

	// Of several transactions that watch one key, only the first may find it unchanged.
	if len(watched) > 0 {
		var keys []string
		for _, w := range watched {
			keys = append(keys, string(w.key))
		}
		unlock := c.server.watchLocks.lock(keys...)
		if unlock == nil {
			abort(errLockTimeout)
			return
		}
		defer unlock()
		defer c.flushWrites()
	}
	for _, w := range watched {
		e, err := c.lookUpKey(w.key)
		if err != nil {
			abort(c.countAndFormatError(err, false))
			return
		}
		if c.versionOf(&e) != w.keyVersion {
			c.reply().nullArray()
			return
		}
	}

	c.reply().array(len(t.queue))
	for _, q := range t.queue {
		// The client's rights may have changed since MULTI.
		if q.command.noAuth || c.authorizeOrReject(q.command.Writes) {
			c.run(q.command, q.args)
		}
	}
}

func (c *conn) discard([][]byte) {
	if c.transaction == nil {
		c.fail("ERR DISCARD without MULTI")
		return
	}
	c.resetTransaction()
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
		more += len(key) + int(unsafe.Sizeof(watchedKey{}))
	}

	switch {
	case c.transaction != nil:
		c.fail("ERR WATCH inside MULTI is not allowed")
		return
	case len(c.watched)+len(args) > maxArgs || size > maxCommandBytes:
		c.fail("ERR too many watched keys")
		return
	case !c.lookUpKeys(args[1:]) || !c.reserveMemory(more):
		return
	}

	for i, key := range args[1:] {
		c.watched = append(c.watched, watchedKey{bytes.Clone(key), c.versionOf(&c.keyStates[i])})
	}
	c.reply().ok()
}

func (c *conn) unwatch([][]byte) {
	// This only drops the watched keys. No transaction can be open here, because inside MULTI, UNWATCH is queued until
	// EXEC.
	c.resetTransaction()
	c.reply().ok()
}

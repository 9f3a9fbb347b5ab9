//go:build faults

package faults

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// rereadEvery is how long the content of the control file is cached.
const rereadEvery = 10 * time.Millisecond

// active is the control file from which this process reads its faults.
var active = open(os.Getenv(Env))

// Value returns the value of name in the control file, or "" if it is not set.
func Value(name string) string {
	if _, known := names[name]; !known {
		panic(fmt.Sprintf("faults: no value is called %q", name))
	}
	return active.get().values[name]
}

// control caches the settings in a control file.
type control struct {
	path     string // empty if there is no control file
	settings atomic.Pointer[Settings]
	readAt   atomic.Int64 // when the file was last read, in Unix nanoseconds

	mu  sync.Mutex // held while the file is read; guards raw
	raw []byte     // the content at the last read
}

// open reads the file at path and panics if it is not a control file. With an empty path, there are no faults.
func open(path string) *control {
	c := &control{path: path}
	c.settings.Store(&Settings{})
	if path != "" {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.load()
	}
	return c
}

func (c *control) get() *Settings {
	if c.path == "" {
		return c.settings.Load()
	}

	// A negative age also counts as stale: the clock was set back, or a test runs in virtual time.
	if age := time.Since(time.Unix(0, c.readAt.Load())); (age < 0 || age >= rereadEvery) && c.mu.TryLock() {
		defer c.mu.Unlock()
		c.load()
	}
	return c.settings.Load()
}

// load reads the file, and parses it if it has changed. c.mu must be held.
func (c *control) load() {
	raw, err := readFile(c.path)
	if err != nil {
		panic(fmt.Sprintf("faults: the control file of %s: %v", Env, err))
	}
	if c.readAt.Load() == 0 || !bytes.Equal(raw, c.raw) {
		s, err := Parse(raw)
		if err != nil {
			panic(fmt.Sprintf("faults: the control file of %s: %v", Env, err))
		}
		c.raw = raw
		c.settings.Store(&s)
	}
	c.readAt.Store(time.Now().UnixNano())
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, MaxFile+1))
}

package redis

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

// values remembers what applications write as the value of their keys, because records have no room for it. All keys
// with the same prefix have the value that was written last. A file keeps the values, as an application that compares
// them would accept revoked tokens after a restart of the node.
type values struct {
	stated string // the value under prefixes that nobody has written; empty: the last one that was written anywhere
	file   valuesFile
	held   atomic.Pointer[written]

	mu    sync.Mutex // guards the fields below, and is held by learn
	saves int
	stale bool        // the file lacks something
	pause *time.Timer // until the next save; nil: any value is saved at once
}

type written struct {
	by     map[string]string // by prefix
	last   string            // the value that was written last, for prefixes without one
	latest string            // its prefix
}

const (
	maxPrefixes = 64
	// betweenSaves is how long values that replace others wait, to share a write.
	betweenSaves = time.Second
	// maxSaves limits the writes to the file between start and end. If each key has a value of its own, no application
	// compares them.
	maxSaves = 256
)

// lesson is the value of a key that is being written.
type lesson struct{ Prefix, Value []byte }

func (v *values) get(prefix []byte) string {
	w := v.held.Load()
	if w != nil {
		if value, ok := w.by[string(prefix)]; ok {
			return value
		}
	}
	switch {
	case v.stated != "":
		return v.stated
	case w != nil:
		return w.last
	}
	return "1"
}

// lesson returns what is new about the value of a key with an id, or nil. A value that is the id or a token belongs to
// this key only. Others must not get it, and the file must not have it.
func (v *values) lesson(prefix []byte, id string, value []byte) *lesson {
	if _, _, isJWT := findJWT(value); isJWT || string(value) == id {
		return nil
	}
	if w := v.held.Load(); w != nil && w.last == string(value) {
		if held, ok := w.by[string(prefix)]; ok && held == w.last {
			return nil
		}
	}
	return &lesson{append([]byte{}, prefix...), append([]byte{}, value...)}
}

// learn remembers a value that was written. An error says that the file does not have it. The first value under a
// prefix does not wait, because for most applications it is the only one.
func (v *values) learn(l *lesson) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	known := false
	if w := v.held.Load(); w != nil {
		_, known = w.by[string(l.Prefix)]
	}
	v.held.Store(v.with(l))
	v.stale = true
	if known && v.pause != nil || v.saves == maxSaves {
		return nil
	}
	return v.save()
}

// save writes the file, and lets the next values wait. mu is held.
func (v *values) save() error {
	v.saves++
	if v.pause != nil {
		v.pause.Stop()
	}
	v.pause = time.AfterFunc(betweenSaves, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		if v.pause == nil { // flushed
			return
		}
		if v.pause = nil; v.stale && v.saves < maxSaves {
			_ = v.save() // after an error the file is still stale, so that flush reports it
		}
	})
	return v.write()
}

func (v *values) write() error {
	if !v.stale {
		return nil
	}
	err := v.file.write(v.held.Load())
	v.stale = err != nil
	return err
}

// flush writes what the file lacks.
func (v *values) flush() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.pause != nil {
		v.pause.Stop()
		v.pause = nil
	}
	return v.write()
}

func (v *values) with(l *lesson) *written {
	next := &written{by: map[string]string{}, last: string(l.Value), latest: string(l.Prefix)}
	if w := v.held.Load(); w != nil && len(w.by) < maxPrefixes {
		maps.Copy(next.by, w.by)
	}
	next.by[next.latest] = next.last
	return next
}

// load reads the file, if there is one.
func (v *values) load() error {
	list, plain, err := v.file.read()
	for i := range list {
		v.held.Store(v.with(&list[i]))
	}
	v.stale = plain && len(list) > 0 // until it is encrypted
	return err
}

package main

import (
	"slices"
	"sync"
	"time"
)

// device is one login.
type device struct {
	Session   string // the sid of all tokens of this login
	User      string
	UserAgent string
	LoggedIn  time.Time
	Expires   time.Time // when the last token of this login expires
}

// table stands for a table in the application's database, with Session as its primary key and an index on User.
type table struct {
	mu   sync.Mutex
	rows []device
}

func (t *table) insert(d device) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rows = append(t.rows, d)
}

// of returns the devices of a user, the oldest first. It deletes the rows that have expired.
func (t *table) of(user string) []device {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.rows = slices.DeleteFunc(t.rows, func(d device) bool { return now.After(d.Expires) })
	return slices.DeleteFunc(slices.Clone(t.rows), func(d device) bool { return d.User != user })
}

func (t *table) has(user, session string) bool {
	return slices.ContainsFunc(t.of(user), func(d device) bool { return d.Session == session })
}

func (t *table) remove(session string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rows = slices.DeleteFunc(t.rows, func(d device) bool { return d.Session == session })
}

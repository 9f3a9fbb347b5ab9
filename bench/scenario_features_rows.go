package main

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/revokd/revokd/client"
)

// copies times what reads the whole table.
func (f *features) copies(count int) {
	const table = "Each record of a copy"
	f.time(table, "the start of a Go client", count, func() error {
		return f.scope(func(r *rig) error { return failure(r.openClient(f.ctx, f.node)) })
	})
	f.time(table, "backup", count, func() error { return f.run("backup", "backup") })
	f.time(table, "restore", count, func() error {
		key, err := f.node.fingerprintKey()
		if err == nil {
			err = os.WriteFile(filepath.Join(f.dir, "key"), fmt.Appendf(nil, "%x", key[:]), 0o600)
		}
		if err != nil {
			return err
		}
		return f.run("restore", "backup", "--node-name", "restored", "--data-dir", "restored", "--key-file", "key")
	})
}

// lists revokes count new ids in each way, and then those of a denylist in Redis.
func (f *features) lists(count int) error {
	c, err := f.openClient(f.ctx, f.node)
	if err != nil {
		return err
	}
	store, err := f.startRedis(f.ctx, "redis", fsyncAlways...)
	if err != nil {
		return err
	}

	const table, batch = "Each item of a list", 1000
	list := func(name string, item func() string, revoke func(items []string) error) {
		items := make([]string, count)
		for i := range items {
			items[i] = item()
		}
		f.time(table, name, count, func() error { return revoke(items) })
	}
	file := func(header string, flags ...string) func([]string) error {
		return func(items []string) error {
			name, text := newID(), header+strings.Join(items, "\n")
			if err := os.WriteFile(filepath.Join(f.dir, name), []byte(text), 0o600); err != nil {
				return err
			}
			return f.run(append([]string{"revoke", "--from-file", name}, flags...)...)
		}
	}
	batches := func(send func([]string) error) func([]string) error {
		return func(items []string) error {
			for part := range slices.Chunk(items, batch) {
				if err := send(part); err != nil {
					return err
				}
			}
			return nil
		}
	}
	pipeline := func(to *redis.Client) func([]string) error {
		return batches(func(ids []string) error {
			p := to.Pipeline()
			for _, id := range ids {
				p.Set(f.ctx, "blacklist:"+id, 1, lifetime)
			}
			return failure(p.Exec(f.ctx))
		})
	}

	list("ids, --from-file", newID, file("", "--as", "jti"))
	list("users, --from-file", newID, file("", "--as", "user"))
	list("tokens, --from-file", newToken, file("", "--as", "token"))
	list("sessions, --from-file with CSV", func() string { return newID() + ",logout" }, file("session,reason\n"))
	list("ids, Go client", newID, func(ids []string) error {
		return failure(c.RevokeAll(f.ctx, func(yield func(client.Item) bool) {
			for i := 0; i < len(ids) && yield(client.Item{Match: client.Match{"iss": issuer, "jti": ids[i]}}); i++ {
			}
		}, nil))
	})
	list("ids, JSON batches", newID, batches(func(ids []string) error {
		type object = map[string]any
		var items []object
		for _, id := range ids {
			items = append(items, object{"match": object{"claims": object{"iss": issuer, "jti": id}}})
		}
		return f.node.call("RevocationService/RevokeBatch", object{"items": items}, new(struct{}))
	}))
	list("ids, pipelines of SET", newID, pipeline(f.asRedis))
	list("ids, pipelines of SET to Redis, without its CPU time", newID, pipeline(store.Client))
	f.time(table, "ids, import", count, func() error { return f.run("import", "redis://"+store.addr) })
	return nil
}

// pages times what an operator reads. The audit log has the lines of the lists.
func (f *features) pages() {
	const table, calls = "One page", 3
	page := func(name, path string, form url.Values, want string) {
		f.repeat(table, name, calls, func(int) error { return f.fetch(path, form, nil, want) })
	}
	page("History", "/console/history", nil, "deeds")
	page("History of a user without entries", "/console/history", url.Values{"name": {newID()}}, "found")
	page("History of a caller without entries", "/console/history", url.Values{"caller": {"nobody"}}, "found")
	page("History of failures", "/console/history", url.Values{"outcome": {"failed"}}, "found")
	page("Look up", "/console/", url.Values{"kind": {"user"}, "text": {newID()}}, "Look up")
	page("Blocks", "/console/blocks", nil, "Blocks")
	page("Cluster", "/console/cluster", nil, "Cluster")
	page("metrics", "/metrics", nil, "revokd_")
	for _, command := range []string{"blocks", "status", "audit verify " + filepath.Join(f.node.name, "audit")} {
		f.repeat(table, "revokd "+command, calls, func(int) error { return f.run(strings.Fields(command)...) })
	}
}

// cookies times the gateway with a token, and other cookies such as a site collects: ids, and every fourth a session.
func (f *features) cookies() {
	for _, count := range []int{1, 20, 100} {
		var cookies []string
		for i := range count {
			value := make([]byte, []int{12, 24, 30, 180}[i%4])
			for j := range value {
				value[j] = byte(rand.Uint32())
			}
			text := url.QueryEscape(base64.StdEncoding.EncodeToString(value))
			cookies = append(cookies, fmt.Sprintf("name_%x=%s", mix(uint64(i))>>40, text))
		}
		header := http.Header{"Authorization": {"Bearer " + newToken()}, "Cookie": {strings.Join(cookies, "; ")}}
		f.repeat("One question of a gateway", fmt.Sprint(count, " cookies"), f.scaled(1000), func(int) error {
			return f.fetch("/gateway/check", nil, header, "")
		})
	}
}

package redis

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
)

// Earlier releases kept one value for each prefix, in a file of the node. Their keys have no values of their own. The
// first start moves the file into the records, where it lasts as long as these keys do.

// earlierValues is the content of the file.
type earlierValues struct {
	by   map[string][]byte // by prefix
	read int64             // Unix milliseconds. Later keys have their own values
}

// earlierName begins the name under which the value of a prefix is stored. No key that names a token begins like that.
const earlierName = "\x00values of earlier releases\x00"

// readEarlier returns nil if there is no file.
func readEarlier(path string, secret [32]byte, now int64) (*earlierValues, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var file struct{ Sealed []byte } // AES-256-GCM with the nonce in front. The first releases wrote the list itself
	if err == nil && json.Unmarshal(b, &file) == nil {
		block, _ := aes.NewCipher(secret[:]) // errors are impossible: the key has the right length, and the cipher is AES
		aead, _ := cipher.NewGCMWithRandomNonce(block)
		b, err = aead.Open(nil, nil, file.Sealed, nil)
	}
	var list []struct{ Prefix, Value []byte }
	if err == nil {
		err = json.Unmarshal(b, &list)
	}
	if err != nil {
		return nil, err
	}
	values := &earlierValues{by: map[string][]byte{}, read: now}
	for _, l := range list {
		switch in := contentOf(l.Value); {
		case !in.object:
			values.by[string(l.Prefix)] = in.lasting // the end of one entry must not end the others
		case read(application(l.Prefix)).has(denies): // otherwise it is the session of one user
			values.by[string(l.Prefix)] = l.Value
		}
	}
	return values, nil
}

// earlier returns the value of the keys that an earlier release has written under a prefix, up to a time.
func (c *conn) earlier(prefix []byte) (value string, until int64, ok bool) {
	if file := c.server.earlier.Load(); file != nil {
		b, ok := file.by[string(prefix)]
		return string(b), file.read, ok
	}
	c.group = append(append(c.group[:0], earlierName...), prefix...)
	a := c.attached(revocation.Lookup{Name: text(c.group)}, nil)
	return text(unpack(a.Value, nil)), a.Stamp, a.Found && !a.Usual
}

// earlierTime finds the time of a user that an earlier release has taken for the revocation of a token. The time of
// that revocation stands in for it, in the unit of the prefix.
func (c *conn) earlierTime(e *keyState) error {
	like, until, ok := c.earlier(e.key[:e.from])
	digits := len(like)
	if _, err := strconv.ParseUint(like, 10, 64); !ok || err != nil || digits != 10 && digits != 13 {
		return nil
	}
	a, err := c.check(c.about(service.IDs{JTI: string(e.key[e.from:e.to]), OnTime: true}))
	if rule := a.Verdict.Rule; a.Status == service.Revoked && rule.Class == revocation.ClassDeny && rule.Value <= until {
		e.revoked, e.until, e.time = true, int64(rule.ExpiresAt), strconv.FormatInt(rule.Value, 10)[:digits]
	}
	return err
}

// migrateEvery is the pause after an attempt that has failed, as it does until enough nodes run.
const migrateEvery = 500 * time.Millisecond

// migrate moves the file into the records, and removes it.
func (s *Server) migrate(ctx context.Context) {
	for told := false; s.earlier.Load() != nil; {
		if s.cfg.Info().Ready {
			err := s.store(ctx, s.earlier.Load())
			if err == nil {
				s.earlier.Store(nil)
				s.cfg.Logger.Info("the values of an earlier release are in the records now", "file", s.cfg.ValuesFile)
				if err := os.Remove(s.cfg.ValuesFile); err != nil {
					s.cfg.Logger.Warn("the file of values is no longer needed, and cannot be removed", "error", err)
				}
				return
			}
			if !told && ctx.Err() == nil {
				s.cfg.Logger.Warn("the values of an earlier release stay in their file for now", "error", err)
			}
			told = true
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(migrateEvery << (4 * b2i(told))):
		}
	}
}

// store attaches each value to the revocation of an id that no token has.
func (s *Server) store(ctx context.Context, file *earlierValues) error {
	var ids service.IDs
	if names := s.cfg.Checker.Issuers(); len(names) > 1 {
		ids.Issuer = &names[0]
	}
	now := min(s.cfg.Checker.Clocks())
	until := min(max(s.cfg.DeniesEnd(), now+time.Hour.Milliseconds()), now+longest)
	var orders []service.Order
	add := func(a revocation.Attachment) {
		ids.JTI = rand.Text()
		o := (&request{IDs: ids, Until: until, Attachment: &a}).order()
		o.Comment = "the values in redis-values.json"
		orders = append(orders, o)
	}
	for prefix, value := range file.by {
		add(revocation.Attachment{Name: earlierName + prefix, Value: pack(value, nil)})
		if in := contentOf(value); !in.object && isWord(in.text) && len(value) < 256 {
			group, usual := string(appendGroup(nil, []byte(prefix))), pack(value, nil)
			add(revocation.Attachment{Name: earlierName, Value: usual, Group: group, Usual: usual})
		}
	}
	if len(orders) == 0 {
		return nil
	}
	results, _, err := s.cfg.Writer.Write(ctx, service.Call{Method: "redis"}, orders, service.Options{FirstItem: 1})
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

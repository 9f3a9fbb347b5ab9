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

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
)

// Older releases stored one value per key prefix in a file on the node, rather than one value per key. The first start
// after an upgrade migrates that file into replicated records, which last until all those keys have expired.

// legacyValues is the content of [Config.ValuesFile], in which older releases kept one Redis value per key prefix.
type legacyValues struct {
	byPrefix map[string][]byte // the value for each key prefix
	// readAt is when the file was read, in Unix milliseconds. Its values apply only to keys written up to then.
	readAt int64
}

// legacyNamePrefix, followed by a key prefix, is the name under which that prefix's value is stored. No denylist key
// begins like that.
const legacyNamePrefix = "\x00values of earlier releases\x00"

// readLegacyValues reads and decrypts the file. It returns nil if there is no file.
func readLegacyValues(path string, secret [32]byte, now int64) (*legacyValues, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	// Sealed is a nonce and the list of values, encrypted with AES-256-GCM. The earliest releases wrote the list as
	// plain JSON instead.
	var file struct{ Sealed []byte }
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

	values := &legacyValues{byPrefix: map[string][]byte{}, readAt: now}
	for _, l := range list {
		if value, ok := denylist.PrefixValue(l.Prefix, l.Value); ok {
			values.byPrefix[string(l.Prefix)] = value
		}
	}
	return values, nil
}

// legacyValue returns the value that an older release stored for a key prefix. It applies to the keys that were written
// up to until, in Unix milliseconds.
func (c *conn) legacyValue(prefix []byte) (value string, until int64, ok bool) {
	if file := c.server.legacy.Load(); file != nil {
		b, ok := file.byPrefix[string(prefix)]
		return string(b), file.readAt, ok
	}
	c.groupBuf = append(append(c.groupBuf[:0], legacyNamePrefix...), prefix...)
	a := c.lookUpAttachment(revocation.Lookup{Name: unsafeString(c.groupBuf)}, nil)
	return unsafeString(denylist.Unpack(a.Value, nil)), a.Stamp, a.Found && !a.Usual
}

// lookUpLegacyUserKey fills in e for a user's key, such as revoked_before:42, that was written under an older release.
// That release took 42 for a jti, and did not keep the key's own value. So the time at which that jti was revoked
// serves as the value, in seconds or milliseconds like the old value of the key's prefix.
func (c *conn) lookUpLegacyUserKey(e *keyState) error {
	like, until, ok := c.legacyValue(e.key[:e.idStart])
	digits := len(like)
	if _, err := strconv.ParseUint(like, 10, 64); !ok || err != nil || digits != 10 && digits != 13 {
		return nil
	}

	ids := service.IDs{JTI: string(e.key[e.idStart:e.idEnd]), IgnoreExpired: true, OfUserKey: true}
	a, err := c.check(c.checkRequestFor(ids))
	if rule := a.Verdict.Rule; a.Status == service.Revoked && rule.Class == revocation.ClassDeny && rule.Value <= until {
		e.revoked = true
		e.expiresAt = int64(rule.ExpiresAt)
		e.cutoffText = strconv.FormatInt(rule.Value, 10)[:digits]
	}
	return err
}

// migrateInterval is how often the migration checks whether the node is ready. After a failed write it waits 16 times
// as long.
const migrateInterval = 500 * time.Millisecond

// Migrate stores the values from [Config.ValuesFile] as replicated records, and then removes the file. It returns when
// that is done or ctx is canceled. It works without [Server.Serve], because other nodes may need the values even if
// this one serves no Redis clients.
func (s *Server) Migrate(ctx context.Context) {
	warned := false
	for s.legacy.Load() != nil {
		if s.cfg.Info().Ready {
			err := s.storeLegacyValues(ctx, s.legacy.Load())
			if err == nil {
				s.legacy.Store(nil)
				s.cfg.Logger.Info("the values of an earlier release are in the records now", "file", s.cfg.ValuesFile)
				if err := os.Remove(s.cfg.ValuesFile); err != nil {
					s.cfg.Logger.Warn("the file of values is no longer needed, and cannot be removed", "error", err)
				}
				return
			}
			if !warned && ctx.Err() == nil {
				s.cfg.Logger.Warn("the values of an earlier release stay in their file for now", "error", err)
			}
			warned = true
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(migrateInterval << (4 * b2i(warned))):
		}
	}
}

// storeLegacyValues stores the file's values as replicated records. A value can only be stored as an attachment to a
// revocation, so it revokes a random, unused jti for each.
func (s *Server) storeLegacyValues(ctx context.Context, file *legacyValues) error {
	var ids service.IDs
	if names := s.cfg.Checker.Issuers(); len(names) > 1 {
		ids.Issuer = &names[0]
	}
	now := min(s.cfg.Checker.Clocks())
	latest := now + (revocation.MaxCeiling - time.Hour).Milliseconds()
	until := min(max(s.cfg.DeniesEnd(), now+time.Hour.Milliseconds()), latest)

	var requests []service.WriteRequest
	add := func(a revocation.Attachment) {
		ids.JTI = rand.Text()
		o := (&request{IDs: ids, Until: until, Attachment: &a}).writeRequest()
		o.Comment = "the values in redis-values.json"
		requests = append(requests, o)
	}
	for prefix, value := range file.byPrefix {
		add(revocation.Attachment{Name: legacyNamePrefix + prefix, Value: denylist.Pack(value, nil)})
		if denylist.IsConstant(value) && len(value) < 256 {
			group := string(denylist.AppendGroup(nil, []byte(prefix)))
			usual := denylist.Pack(value, nil)
			add(revocation.Attachment{Name: legacyNamePrefix, Value: usual, Group: group, Usual: usual})
		}
	}
	if len(requests) == 0 {
		return nil
	}

	results, _, err := s.cfg.Writer.Write(ctx, service.Call{Method: "redis"}, requests, service.Options{FirstItem: 1})
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}
	return err
}

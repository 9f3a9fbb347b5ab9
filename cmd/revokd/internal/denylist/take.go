package denylist

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/connectapi"
	keys "github.com/revokd/revokd/internal/front/redis"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// take writes the lines for some keys.
func (l *List) take(c redis.Conn, ends *endings, batch [][]byte, out io.Writer) error {
	l.report.Keys += int64(len(batch))
	asked := batch[:0]
	for _, key := range batch {
		name, ok := l.cfg.Keys.Find(key)
		_, revoked := keys.Purpose(key)
		if !ok && !revoked && !l.cfg.Keys.IsSet(key) && !l.cfg.Trial || !utf8.Valid(name.ID) {
			l.skip(key, Other)
			continue
		}
		asked = append(asked, key)
		// GETRANGE fails for what is not a string. A value may repeat its key, and one more byte shows that it is too long.
		err := errors.Join(c.Send("GETRANGE", key, 0, keys.MaxValue+len(key)+8), c.Send(ends.command, key))
		if err != nil {
			return err
		}
	}
	if err := c.Flush(); err != nil {
		return err
	}
	others := map[string]int64{} // keys that are no strings, with their ends
	for _, key := range asked {
		value, wrong := redis.Bytes(c.Receive())
		end, err := redis.Int64(c.Receive())
		switch {
		case isWrongType(wrong) && err == nil:
			others[string(key)] = end
		case wrong != nil || err != nil:
			return errors.Join(wrong, err)
		default:
			if err := l.takeString(key, value, ends, end, out); err != nil {
				return err
			}
		}
	}
	for key, end := range others {
		if err := l.takeSet(c, []byte(key), l.until(ends, end), out); err != nil {
			return err
		}
	}
	return nil
}

func isWrongType(err error) bool {
	refusal, refused := errors.AsType[redis.Error](err)
	return refused && strings.HasPrefix(string(refusal), "WRONGTYPE")
}

// maxRecent is far more than the node takes in one write.
const maxRecent = 1 << 20

// skippedFor has the reasons for the kinds of refusals.
var skippedFor = map[string]Why{"in_use": InUse, "session": Session, "time": NoTime}

func (l *List) takeString(key, value []byte, ends *endings, end int64, out io.Writer) error {
	const gone = -2
	if l.cfg.Trial && end != gone {
		l.try([][]byte{[]byte("SET"), key, value}, true)
	}
	e, err := l.cfg.Keys.Entry(key, value)
	switch kind, _ := keys.Problem(err); {
	case e.ID == nil:
		l.skip(key, Unclear)
	case end == gone:
		l.report.Ended++
	case skippedFor[kind] != Other:
		l.skip(key, skippedFor[kind])
	default:
		if err != nil { // the token must not pass because its value is too long
			l.report.TooLong++
		}
		if len(l.recent) == maxRecent {
			clear(l.recent)
		}
		id := maphash.Bytes(l.seed, e.ID)
		if l.recent[id] {
			e.Attachment.Group = "" // one revocation can name only one shared value
		}
		l.recent[id] = true
		return l.write(out, &e, err == nil && !l.cfg.NoValues, l.until(ends, end))
	}
	return nil
}

// takeSet writes a line for each member of a set that is a denylist.
func (l *List) takeSet(c redis.Conn, key []byte, until time.Time, out io.Writer) error {
	for cursor := "0"; l.cfg.Keys.IsSet(key); {
		answer, err := redis.Values(c.Do("SSCAN", key, cursor, "COUNT", 1000))
		if isWrongType(err) {
			break
		}
		var members [][]byte
		if err == nil {
			_, err = redis.Scan(answer, &cursor, &members)
		}
		for _, m := range members {
			if name, ok := keys.Member(m); !ok || !utf8.Valid(name.ID) {
				l.skip(key, Unclear)
			} else if err == nil {
				err = l.write(out, &keys.Entry{Name: name}, false, until)
			}
		}
		if err != nil || cursor == "0" {
			l.try([][]byte{[]byte("SADD"), key, nil}, true)
			return err
		}
	}
	l.skip(key, Grouped)
	if !l.cfg.Trial {
		return nil
	}
	kind, err := redis.String(c.Do("TYPE", key))
	if command := map[string]string{"set": "SADD", "hash": "HSET"}; kind != "none" && err == nil {
		l.try([][]byte{[]byte(cmp.Or(command[kind], "ZADD")), key, nil}, true)
	}
	return err
}

// write writes the line for what is revoked until a time. The zero time stands for as long as tokens live.
func (l *List) write(out io.Writer, e *keys.Entry, withValue bool, until time.Time) error {
	l.report.Found++
	m := &pb.RevokeRequest{}
	switch {
	case e.JWT: // which has its own end
		m.Target = &pb.RevokeRequest_Token{Token: string(e.ID)}
	case e.User:
		who := &pb.Who{User: string(e.ID)}
		if l.cfg.Issuer != "" {
			who.Issuer = &l.cfg.Issuer
		}
		m.Target, m.IssuedBefore = &pb.RevokeRequest_Who{Who: who}, timestamppb.New(time.UnixMilli(e.Cutoff))
		if !until.IsZero() {
			e.Attachment.Until = until.UnixMilli()
		}
	default:
		claims := map[string]string{"jti": string(e.ID)}
		if l.cfg.Issuer != "" {
			claims["iss"] = l.cfg.Issuer
		}
		if m.Target = (&pb.RevokeRequest_Match{Match: &pb.Match{Claims: claims}}); !until.IsZero() {
			m.ExpiresAt = timestamppb.New(until.Truncate(time.Millisecond))
		}
	}
	if withValue {
		m.Attachment = connectapi.Attachment(&e.Attachment)
	}
	b, err := proto.Marshal(m)
	if err == nil {
		_, err = fmt.Fprintln(out, base64.StdEncoding.EncodeToString(b))
	}
	return err
}

// Decode returns the request in a line of [List.Read].
func Decode(line []byte) (*pb.RevokeRequest, error) {
	m := &pb.RevokeRequest{}
	if b, err := base64.StdEncoding.AppendDecode(nil, line); err != nil || proto.Unmarshal(b, m) != nil {
		return nil, errors.New("the key is too long")
	}
	return m, nil
}

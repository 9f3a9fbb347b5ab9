package redisimport

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/server/connectapi"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// importPage fetches the values and expiries of one SCAN page in a pipeline, and writes a line for each revocation.
func (l *List) importPage(c redis.Conn, query *expiryQuery, batch [][]byte, out io.Writer) error {
	l.report.Keys += int64(len(batch))
	asked := batch[:0]
	for _, key := range batch {
		name, ok := l.cfg.Keys.Find(key)
		_, revoked := denylist.Purpose(key)
		if !l.cfg.Trial && (!ok && !revoked && !l.cfg.Keys.IsSet(key) || !utf8.Valid(name.ID)) {
			l.countSkipped(key, Other)
			continue
		}
		asked = append(asked, key)
		// Use GETRANGE instead of GET, so that a huge value is not downloaded. The range is a little longer than the
		// largest acceptable value, which may contain a copy of its key, so that an oversized value is detected. For a
		// key that is not a string, the command fails with WRONGTYPE.
		err := errors.Join(c.Send("GETRANGE", key, 0, denylist.MaxValue+len(key)+8), c.Send(query.command, key))
		if err != nil {
			return err
		}
	}
	if err := c.Flush(); err != nil {
		return err
	}

	others := map[string]int64{} // keys of other types than string, with their expiry replies
	for _, key := range asked {
		value, valueErr := redis.Bytes(c.Receive())
		end, err := redis.Int64(c.Receive())
		switch {
		case isWrongType(valueErr) && err == nil:
			others[string(key)] = end
		case valueErr != nil || err != nil:
			return errors.Join(valueErr, err)
		default:
			if err := l.importString(key, value, query, end, out); err != nil {
				return err
			}
		}
	}

	// Keys that are not strings need further commands, which can be sent only after all pipelined replies are read.
	for key, end := range others {
		if err := l.importSet(c, []byte(key), l.expiryOf(query, end), out); err != nil {
			return err
		}
	}
	return nil
}

func isWrongType(err error) bool {
	refusal, refused := errors.AsType[redis.Error](err)
	return refused && strings.HasPrefix(string(refusal), "WRONGTYPE")
}

// maxRecentIDs is the size at which List.recentIDs is cleared. Old ids can be forgotten, because duplicates matter only
// within one write batch on the node, which is far smaller.
const maxRecentIDs = 1 << 20

// skipReasonByLabel maps the error labels that [denylist.Problem] returns to reasons for skipping a key.
var skipReasonByLabel = map[string]Why{"in_use": InUse, "session": Session, "time": NoTime}

// importString writes the revocation for a key of type string to out, or counts the key as skipped. With Config.Trial
// it adds the key to the findings instead. expiryReply is Redis's reply to query.command.
func (l *List) importString(key, value []byte, query *expiryQuery, expiryReply int64, out io.Writer) error {
	const gone = -2 // the reply of PTTL and PEXPIRETIME for a missing key
	if l.cfg.Trial && expiryReply != gone {
		set := [][]byte{[]byte("SET"), key, value}
		if expiryReply >= 0 {
			// Keep the TTL positive, so that a key that expires during the scan does not look like a deletion.
			left := max(l.expiryOf(query, expiryReply).Sub(l.cfg.Now()), time.Second)
			set = append(set, []byte("PX"), strconv.AppendInt(nil, left.Milliseconds(), 10))
		}
		l.classifyCommand(set, true)
		return nil
	}

	e, err := l.cfg.Keys.Entry(key, value)
	switch kind, _ := denylist.Problem(err); {
	case e.ID == nil:
		l.countSkipped(key, Unclear)
	case expiryReply == gone:
		l.report.Ended++
	case skipReasonByLabel[kind] != Other:
		l.countSkipped(key, skipReasonByLabel[kind])
	default:
		if err != nil { // the value is too long: revoke the token anyway, without the value
			l.report.TooLong++
		}

		if len(l.recentIDs) == maxRecentIDs {
			clear(l.recentIDs)
		}
		id := maphash.Bytes(l.seed, e.ID)
		if l.recentIDs[id] {
			// The node can store one value for a whole group of keys, but only one key per id may use that. Another key
			// has had this id, so store this value separately.
			e.Attachment.Group = ""
		}
		l.recentIDs[id] = true
		return l.writeRevocation(out, &e, err == nil, l.expiryOf(query, expiryReply))
	}
	return nil
}

// importSet writes a line for each member of a set that is a denylist.
func (l *List) importSet(c redis.Conn, key []byte, until time.Time, out io.Writer) error {
	cursor := "0"
	for l.cfg.Keys.IsSet(key) {
		answer, err := redis.Values(c.Do("SSCAN", key, cursor, "COUNT", 1000))
		if isWrongType(err) {
			break
		}
		var members [][]byte
		if err == nil {
			_, err = redis.Scan(answer, &cursor, &members)
		}

		for _, m := range members {
			l.classifyCommand([][]byte{[]byte("SADD"), key, m}, true)
			if name, ok := denylist.Member(m); !ok || !utf8.Valid(name.ID) {
				l.countSkipped(key, Unclear)
			} else if err == nil {
				err = l.writeRevocation(out, &denylist.Entry{Name: name}, false, until)
			}
		}
		if err != nil || cursor == "0" {
			return err
		}
	}

	// The key is not a denylist set. For import --check, predict how revokd would treat a command that creates a key of
	// this type.
	l.countSkipped(key, Grouped)
	if !l.cfg.Trial {
		return nil
	}
	kind, err := redis.String(c.Do("TYPE", key))
	if command := map[string]string{"set": "SADD", "hash": "HSET"}; kind != "none" && err == nil {
		l.classifyCommand([][]byte{[]byte(cmp.Or(command[kind], "ZADD")), key, nil}, true)
	}
	return err
}

// writeRevocation writes the revocation for e to out, as a line of base64 protobuf. If withValue is set, it attaches
// the key's Redis value. until is the key's expiry.
func (l *List) writeRevocation(out io.Writer, e *denylist.Entry, withValue bool, until time.Time) error {
	l.report.Found++
	m, who := &pb.RevokeRequest{}, &pb.Who{}
	if l.cfg.Issuer != "" {
		who.Issuer = &l.cfg.Issuer
	}

	switch {
	case e.JWT: // the token's exp sets the expiry
		m.Target = &pb.RevokeRequest_Token{Token: string(e.ID)}
	case e.User:
		who.User = string(e.ID)
		m.Target = &pb.RevokeRequest_Who{Who: who}
		m.IssuedBefore = timestamppb.New(time.UnixMilli(e.Cutoff))
		e.Attachment.Until = until.UnixMilli()
	default:
		claims := map[string]string{"jti": string(e.ID)}
		if l.cfg.Issuer != "" {
			claims["iss"] = l.cfg.Issuer
		}
		m.Target = (&pb.RevokeRequest_Match{Match: &pb.Match{Claims: claims}})
	}
	if !e.JWT {
		m.ExpiresAt, m.Endless = timestamppb.New(until.Truncate(time.Millisecond)), true
	}
	if withValue {
		m.Attachment = connectapi.Attachment(&e.Attachment)
	}
	if !l.cfg.Keys.MayNameSession([]byte(e.Attachment.Name), &e.Name) {
		return l.writeRequest(out, m)
	}

	l.report.Found++
	who.Session = string(e.ID)
	session := &pb.RevokeRequest{Target: &pb.RevokeRequest_Who{Who: who}, ExpiresAt: m.GetExpiresAt(), Endless: true}
	return cmp.Or(l.writeRequest(out, m), l.writeRequest(out, session))
}

// writeRequest writes m to out, or passes it to the function of [List.ReadRequests].
func (l *List) writeRequest(out io.Writer, m *pb.RevokeRequest) error {
	if l.found != nil {
		l.found(m)
		return nil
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

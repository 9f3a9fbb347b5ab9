package connectapi

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// This file rewrites JSON requests whose meaning protojson would refuse or lose.

// reasonAsNumber returns a logout request with its reason as a number. protojson refuses an unknown name, but a
// misspelled reason must not stop a logout.
func reasonAsNumber(b []byte) []byte {
	decoder := json.NewDecoder(bytes.NewReader(b))
	if open, _ := decoder.Token(); open != json.Delim('{') {
		return b
	}

	for decoder.More() {
		var value json.RawMessage
		key, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			return b
		}
		var name string
		if key == "reason" && json.Unmarshal(value, &name) == nil {
			// Padding keeps the positions in later error messages right.
			number := strconv.AppendInt(nil, int64(wire.LogoutReason(name)), 10)
			end := int(decoder.InputOffset())
			padding := bytes.Repeat([]byte(" "), max(0, len(value)-len(number)))
			return slices.Concat(b[:end-len(value)], number, padding, b[end:])
		}
	}
	return b
}

var emptyUser = regexp.MustCompile(`"user"\s*:\s*(""|null)`)

// hasEmptyUser reports whether b, the JSON of m, may be a write that states an empty user.
func hasEmptyUser(m proto.Message, b []byte) bool {
	switch m.(type) {
	case *pb.RevokeRequest, *pb.RevokeBatchRequest, *pb.RevokeStreamRequest, *pb.BlockRequest, *pb.UnblockRequest,
		*pb.WithdrawRequest, *pb.RehearseRequest:
		return emptyUser.Match(b)
	}
	return false
}

// rewriteWho returns a JSON message with [rewriteIDs] applied to each "who", or nil if that changes nothing.
func rewriteWho(b []byte) []byte {
	if !bytes.Contains(b, []byte(`"who"`)) {
		return nil
	}

	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	var message any
	if decoder.Decode(&message) != nil || decoder.More() || !eachWho(message, rewriteIDs) {
		return nil
	}

	out, err := json.Marshal(message)
	if err != nil {
		return nil
	}
	return out
}

// eachWho calls change for each Who object in a JSON value, and reports whether any call returned true.
func eachWho(value any, change func(who map[string]any) bool) (changed bool) {
	switch v := value.(type) {
	case []any:
		for _, e := range v {
			changed = eachWho(e, change) || changed
		}
	case map[string]any:
		for name, e := range v {
			if who, ok := e.(map[string]any); ok && name == "who" {
				changed = change(who) || changed
			} else {
				changed = eachWho(e, change) || changed
			}
		}
	}
	return changed
}

// rewriteIDs rewrites the ids of a Who object, and reports whether it changed any.
func rewriteIDs(who map[string]any) (changed bool) {
	// The schema requires strings, but many applications have numeric ids.
	for _, name := range []string{"user", "session", "client", "tenant"} {
		n, _ := who[name].(json.Number)
		if _, err := n.Int64(); err == nil {
			who[name] = n.String()
			changed = true
		}
	}

	// Protobuf cannot tell an empty user from none, so the write would hit the whole tenant or client. Use a space
	// instead: it survives decoding and forwarding, and the node then refuses only this item, for its empty id.
	empty := func(name string) bool { return who[name] == nil || who[name] == "" }
	if _, stated := who["user"]; stated && empty("user") && empty("session") {
		who["user"] = " "
		changed = true
	}
	return changed
}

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

// This file rewrites some JSON requests before they are decoded, because protojson would reject them (a numeric user
// id, an unknown reason) or lose information (an empty user id).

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
			// Pad the number to the length of the name, so that decoding errors report the caller's own columns.
			number := strconv.AppendInt(nil, int64(wire.LogoutReason(name)), 10)
			end := int(decoder.InputOffset())
			padding := bytes.Repeat([]byte(" "), max(0, len(value)-len(number)))
			return slices.Concat(b[:end-len(value)], number, padding, b[end:])
		}
	}
	return b
}

var emptyUserPattern = regexp.MustCompile(`"user"\s*:\s*(""|null)`)

// hasEmptyUser reports whether m is a write request and its JSON text b has a "user" member that is "" or null.
func hasEmptyUser(m proto.Message, b []byte) bool {
	switch m.(type) {
	case *pb.RevokeRequest, *pb.RevokeBatchRequest, *pb.RevokeStreamRequest, *pb.BlockRequest, *pb.UnblockRequest,
		*pb.WithdrawRequest, *pb.RehearseRequest:
		return emptyUserPattern.Match(b)
	}
	return false
}

// rewriteWho returns a JSON message with [normalizeIDs] applied to each "who", or nil if that changes nothing.
func rewriteWho(b []byte) []byte {
	if !bytes.Contains(b, []byte(`"who"`)) {
		return nil
	}

	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	var message any
	if decoder.Decode(&message) != nil || decoder.More() || !eachWho(message, normalizeIDs) {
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

// normalizeIDs turns the integer ids in a "who" object into strings, and an empty user id into a space. It reports
// whether it changed anything.
func normalizeIDs(who map[string]any) (changed bool) {
	// The schema requires strings, but many applications have numeric ids.
	for _, name := range []string{"user", "session", "client", "tenant"} {
		n, _ := who[name].(json.Number)
		if _, err := n.Int64(); err == nil {
			who[name] = n.String()
			changed = true
		}
	}

	// Protobuf cannot tell an empty user from an absent one, so {"user":"","tenant":"a"} would revoke the whole tenant.
	// Replace the empty id with a space, which survives decoding and forwarding. The node refuses a blank id, without
	// failing the other items of a batch.
	empty := func(name string) bool { return who[name] == nil || who[name] == "" }
	if _, stated := who["user"]; stated && empty("user") && empty("session") {
		who["user"] = " "
		changed = true
	}
	return changed
}

package denylist

import (
	"cmp"
	"encoding/json"
	"errors"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/jwtpart"
)

// Trial is a dry run for a migration from Redis. Given the commands that an application sends to Redis, it predicts
// which ones a node would refuse or treat differently. It uses the node's parsing functions, and tracks which keys
// Redis would hold. It is not safe for concurrent use.
type Trial struct {
	keys *Keys
	seed maphash.Seed
	// redisKeys has the keys that Redis would hold, indexed by a hash of the key. Each member of a set counts as a key
	// of its own.
	redisKeys map[uint64]keyState
	// revocations has what the node would hold, indexed by a hash of the token id, or of the key if it names a user.
	revocations map[uint64]revocationState
}

// keyState is what a Trial tracks for a Redis key, in Unix milliseconds. until is the key's expiry. cutoff is the
// latest logout time that was written to it, if the key names a user.
type keyState struct{ until, cutoff int64 }

// revocationState is what a Trial tracks for a revocation on the node, in Unix milliseconds. until is the latest expiry
// that was stated. withoutTTL is when its key was set without a TTL, or 0 if it has one.
type revocationState struct{ until, withoutTTL int64 }

// end returns when the revocation expires.
func (r revocationState) end() int64 {
	if r.withoutTTL != 0 {
		return Forever
	}
	return r.until
}

// maxTrackedKeys bounds the memory of a Trial. At this number of keys it forgets them all and starts over. Little is
// lost, because an application uses later keys in the same way.
const maxTrackedKeys = 1 << 20

// NewTrial returns a Trial that recognises keys with k, and assumes that Redis starts out empty.
func NewTrial(k *Keys) *Trial {
	return &Trial{k, maphash.MakeSeed(), map[uint64]keyState{}, map[uint64]revocationState{}}
}

// Result is the prediction for one command. Key and Err are both nil for a command without keys, such as PING.
type Result struct {
	Key        []byte     // the key that Err or Difference is about, or else the first key
	Err        error      // the node refuses the command; see [Problem]
	Difference Difference // may be empty

	Denylist bool    // the node would understand some key of the command
	Tokens   []Token // the JWTs that the command's keys contain
}

// Token is a whole JWT from a key, with some of its claims. It has not been verified.
type Token struct {
	Raw     string
	Kind    TokenKind
	jti     string
	expires int64 // the exp claim in Unix milliseconds, or 0 if the token has none
}

// TokenKind groups tokens that probably share a signing key. Tokens of different kinds, such as access and refresh
// tokens, may be signed with different keys.
type TokenKind struct {
	Refresh           bool
	algorithm, issuer string
	lifetimeMinutes   int64 // exp minus iat, rounded; 0 if either is missing
}

// parseUnverifiedToken decodes the JWT in name.ID without verifying it.
func parseUnverifiedToken(name *Name) Token {
	var header struct{ Alg string }
	var claims struct {
		Iss, Jti any
		Iat, Exp float64
	}
	payload := jwtpart.Payload(string(name.ID))
	_ = json.Unmarshal(payload, &claims) // on error, the unreadable claims stay zero
	_ = json.Unmarshal(jwtpart.Header(string(name.ID)), &header)

	text := func(v any) string { s, _ := v.(string); return s }
	t := Token{Raw: string(name.ID), jti: text(claims.Jti), expires: int64(claims.Exp * 1000)}
	parsed, err := revocation.ParseClaims(payload)
	refresh := err == nil && revocation.IsRefresh(parsed) ||
		strings.Contains(strings.ToLower(string(name.Prefix)), "refresh")
	t.Kind = TokenKind{refresh, header.Alg, text(claims.Iss), 0}
	if claims.Iat > 0 && claims.Exp > 0 {
		t.Kind.lifetimeMinutes = int64(claims.Exp-claims.Iat+30) / 60
	}
	return t
}

// Try predicts the result of the next command. now is in Unix milliseconds.
func (t *Trial) Try(args [][]byte, now int64) (r Result) {
	cmd := findCommand(args[0])
	switch {
	case IsProbe(args):
		return r
	case cmd == nil:
		_, r.Err = Unsupported(args)
		r.Key = keyOfUnsupported(args)
		_, r.Denylist = t.keys.Find(r.Key)
		return r
	case !cmd.Takes(len(args)):
		return Result{Err: WrongNumber(cmd.Name)}
	case cmd.Name == "CLIENT" && strings.EqualFold(string(args[1]), "tracking"):
		r.Err = Tracking(args)
		return Result{Err: r.Err, Denylist: r.Err != nil}
	case !cmd.HasKeys():
		return r
	}

	// Try each key of the command, and keep the first error.
	r.Key = args[1]
	o, err := cmd.Options(args, Now{Wall: now, Guarded: now})
	s := keyTrial{Trial: t, Result: &r, cmd: cmd, Options: o, now: now}
	for at := 1; at == 1 || cmd.keyStep > 0 && at+cmd.valueOffset < len(args); at += max(cmd.keyStep, 1) {
		s.key = args[at]
		if err := s.try(args[at:]); err != nil && r.Err == nil {
			r.Key, r.Err = s.key, err
		}
	}
	r.Err = cmp.Or(r.Err, err, checkSize(args))
	return r
}

// keyOfUnsupported guesses which argument of an unsupported command is its key: usually the first. For SCAN and
// scripts, it prefers the last one with a word such as "blacklist". It returns nil if there are no arguments.
func keyOfUnsupported(args [][]byte) []byte {
	if name := strings.ToUpper(string(args[0])); name == "SCAN" || strings.HasPrefix(name, "EVAL") || name == "FCALL" {
		for _, arg := range slices.Backward(args[1:]) {
			if _, revoked := Purpose(arg); revoked {
				return arg
			}
		}
	}
	if len(args) == 1 {
		return nil
	}
	return args[1]
}

// checkSize returns errCommandTooLong if the command exceeds one of the size limits.
func checkSize(args [][]byte) error {
	size := 0
	for _, a := range args {
		size += len("$00000\r\n\r\n") + len(a)
		if len(a) > MaxArgument || size > MaxCommand || len(args) > MaxArgs {
			return errCommandTooLong
		}
	}
	return nil
}

// keyTrial is the working state of [Trial.Try] while it examines one key of a command.
type keyTrial struct {
	*Trial
	*Result
	Options
	cmd *Command
	key []byte
	now int64
}

// recordDifference records d in the result, unless that already has an error or a difference.
func (s *keyTrial) recordDifference(d Difference) {
	if s.Err == nil && s.Difference == "" {
		s.Key, s.Difference = s.key, d
	}
}

// try predicts what the node does with s.key. args are the command's arguments from that key on.
func (s *keyTrial) try(args [][]byte) error {
	if s.cmd.keyIsSet {
		names, err := s.keys.Members(s.key, args[1:])
		for i := range names {
			err = cmp.Or(err, s.simulate(&Entry{Name: names[i]}, string(s.key)+"\x00"+string(args[1+i])))
		}
		return err
	}

	name, found := s.keys.Find(s.key)
	e := Entry{Name: name}
	switch {
	case !found && (expireUnits[s.cmd.Name] != "" || s.cmd.Name == "PERSIST") && s.keys.IsSet(s.key):
		s.Denylist = true
		return ErrSetExpiry
	case !found:
		return KeyError(s.key)
	case s.cmd.valueOffset > 0:
		var err error
		value := args[s.cmd.valueOffset]
		if e, err = s.keys.Entry(s.key, value); err != nil {
			return err
		}
		if e.Wrapped && e.Attachment.Usual == "" {
			s.recordDifference(valueUnreadable)
		}
	case name.MaybeSession(nil): // the node refuses such a lookup at least for some tokens
		return ErrMaybeSession
	}
	return s.simulate(&e, string(s.key))
}

// simulate records the differences of applying the command to e, and updates the tracked state. place is the Redis key,
// followed by the member for a set.
func (s *keyTrial) simulate(e *Entry, place string) error {
	s.Denylist = true
	var tok Token
	id := string(e.ID)
	var err error
	if e.JWT {
		tok = parseUnverifiedToken(&e.Name)
		s.Tokens = append(s.Tokens, tok)
		id = cmp.Or(tok.jti, id)
	} else {
		id, err = revocation.Clean("id", id)
	}
	if bad, ok := errors.AsType[*revocation.FieldError](err); ok {
		return Error(badIDPrefix + bad.Limit)
	} else if e.Cutoff > s.now+revocation.MaxAhead.Milliseconds() {
		return errCutoffAhead
	}

	// First find the deletions, and the reads that the node would answer differently from Redis.
	keyHash := maphash.String(s.seed, place)
	idHash := maphash.String(s.seed, strings.ToLower(id))
	if e.User {
		idHash = keyHash
	}
	was, held := s.redisKeys[keyHash], s.revocations[idHash]
	exists := was.until > s.now
	stores := s.cmd.valueOffset > 0 || s.cmd.Name == "SADD"
	reads := !s.cmd.Writes || !stores || s.NX || s.XX || s.Get
	expires := expireUnits[s.cmd.Name] != ""
	switch {
	case s.Delete && !expires:
		return ErrDelete
	case tok.expires != 0 && tok.expires <= s.now:
		s.recordDifference(tokenExpired)
	case reads && !exists && held.end() > s.now:
		s.recordDifference(idSharedByKeys)
	case exists && (e.JWT || held.end()-expiryTolerance > was.until) &&
		(strings.HasSuffix(s.cmd.Name, "TTL") || strings.HasSuffix(s.cmd.Name, "EXPIRETIME")):
		s.recordDifference(ttlDiffers)
	}

	// EXPIRE can give an end to a key without a TTL only for a short time.
	provisional := held.until != Forever && s.now-held.withoutTTL < revocation.ProvisionalFor.Milliseconds()
	if expires && !provisional && held.end() > s.now && s.Changes(held.end()) && s.Shortens(held.end(), e.JWT) {
		return ErrShorten
	}

	// If the command changes the key, find the differences of that change, such as a shortened TTL.
	until, changes := s.expiryAfterCommand(was, exists, stores)
	if !changes {
		return nil
	}
	if !stores && provisional {
		held.withoutTTL = 0
	}
	switch {
	case e.User && stores && e.Cutoff < was.cutoff:
		s.recordDifference(cutoffLowered)
	case until < max(tok.expires, held.end())-expiryTolerance:
		s.recordDifference(ttlShortened)
	// The key is new, but its id is already revoked under a different key. The node keeps one revocation per id, so
	// both keys would exist until the later expiry.
	case !exists && held.end() > s.now:
		s.recordDifference(idSharedByKeys)
	}

	// Record the key's new state in Redis, and how long the node would keep the id revoked.
	if len(s.redisKeys) == maxTrackedKeys {
		clear(s.redisKeys)
		clear(s.revocations)
	}
	s.redisKeys[keyHash] = keyState{until, max(was.cutoff, e.Cutoff)}
	switch {
	case e.JWT:
		held.until = max(held.until, cmp.Or(tok.expires, Forever))
	case until == Forever && !s.cmd.keyIsSet:
		held.withoutTTL = cmp.Or(held.withoutTTL, s.now)
	default:
		held.until = max(held.until, until)
	}
	s.revocations[idHash] = held
	return nil
}

// expiryAfterCommand returns when the key expires in Redis after the command. changes is false if the command leaves it
// as it was.
func (s *keyTrial) expiryAfterCommand(was keyState, exists, stores bool) (until int64, changes bool) {
	switch {
	case stores && (s.NX && exists || s.XX && !exists):
		return 0, false
	case stores && s.KeepTTL && exists:
		return was.until, true
	case stores:
		return cmp.Or(s.Until, Forever), true
	case s.Persist:
		return Forever, exists
	}
	return s.Until, exists && (s.Until != 0 || s.Delete) && s.Changes(was.until)
}

package revocation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// model is a slow and simple reference implementation of a table. It uses no fingerprints: it keeps every revocation
// with its real claim values, and evaluates them all for each token.
type model struct {
	slack  int64 // seconds
	policy *Policy
	// rules groups the revocations that a table would merge into one record: same match, shape and class group.
	rules map[string][]Revocation
	// keyLiveUntil has the latest deadline of any record, in Unix seconds, for each shape and class group.
	liveUntil map[string]int64
	// inForceUntil is like keyLiveUntil, but counts a record only until its ExpiresAt plus the slack, and no unblock.
	inForceUntil map[string]int64
}

// newModel returns an empty model with the default slack.
func newModel(p *Policy) *model {
	return &model{
		slack:        int64(DefaultSlack / time.Second),
		policy:       p,
		rules:        map[string][]Revocation{},
		liveUntil:    map[string]int64{},
		inForceUntil: map[string]int64{},
	}
}

// modelGroup returns the name of the group of classes that share a record. Only blocks and unblocks share one.
func modelGroup(c Class) string {
	if c == ClassBlock || c == ClassUnblock {
		return "block"
	}
	return c.String()
}

// modelRetainUntil returns the Unix second until which a revocation must be stored. A block or unblock must stay until
// the longest possible block with an older timestamp has ended: 400 days, and a minute for clocks that differ.
func modelRetainUntil(r Revocation) int64 {
	if modelGroup(r.Class) == "block" {
		return (r.Value + 400*day + minute + 999) / 1000
	}
	return int64(r.ExpiresAt)
}

// deadline returns the last Unix second in which the record for these rules exists, slack included.
func (m *model) deadline(rules []Revocation) (latest int64) {
	for _, r := range m.inForce(rules) {
		latest = max(latest, modelRetainUntil(r)+m.slack)
	}
	return latest
}

// inForce returns the rules of one record that still count. Of blocks and unblocks these are the ones with the latest
// timestamp, and a block wins a tie. Of other classes all count.
func (m *model) inForce(rules []Revocation) []Revocation {
	if len(rules) == 0 || modelGroup(rules[0].Class) != "block" {
		return rules
	}
	var newest []Revocation
	for _, r := range rules {
		switch {
		case len(newest) == 0 || r.Value > newest[0].Value ||
			r.Value == newest[0].Value && r.Class == ClassBlock && newest[0].Class == ClassUnblock:
			newest = []Revocation{r}
		case r.Value == newest[0].Value && r.Class == newest[0].Class:
			newest = append(newest, r)
		}
	}
	return newest
}

// merge adds a revocation to the model, unless it has expired at now.
func (m *model) merge(r Revocation, now int64) {
	sec := now / 1000
	if modelRetainUntil(r)+m.slack < sec {
		return
	}

	shape := r.Shape.String() + " " + modelGroup(r.Class)
	m.liveUntil[shape] = max(m.liveUntil[shape], modelRetainUntil(r)+m.slack)
	if r.Class != ClassUnblock {
		m.inForceUntil[shape] = max(m.inForceUntil[shape], int64(r.ExpiresAt)+m.slack)
	}

	key := shape
	for _, c := range r.Match.claims {
		key += fmt.Sprintf(" %q=%d:%q:%d", c.name, c.value.kind, c.value.s, c.value.n)
	}
	if m.deadline(m.rules[key]) < sec {
		m.rules[key] = nil // the earlier record has expired
	}
	m.rules[key] = append(m.rules[key], r)
}

// modelToken is the payload of a token, as a map of JSON values.
type modelToken map[string]any

// actorClaimsKey is a key that no real claim has. In the modelToken of an actor it holds the actor's own claims,
// without those that it inherits from the token.
const actorClaimsKey = "\x00"

// actors returns one copy of the token for each actor, with the actor's claims in place of the token's. ok is false if
// there are too many actors, or some cannot be read.
func (tok modelToken) actors() (list []modelToken, ok bool) {
	ok = true
	var read func(v any)
	read = func(v any) {
		switch v := v.(type) {
		case nil:
		case []any:
			for _, e := range v {
				read(e)
			}
		case map[string]any:
			own := modelToken{}
			for name, claim := range v {
				if name != "act" {
					own[name] = claim
				}
			}
			if own["sub"] == nil && own["client_id"] != nil {
				own["sub"] = own["client_id"]
			}
			merged := maps.Clone(tok)
			maps.Copy(merged, own)
			merged[actorClaimsKey] = own
			list = append(list, merged)
			read(v["act"])
		default:
			if _, isText := v.(string); !isText {
				if _, isInt := v.(int64); !isInt {
					ok = false
					return
				}
			}
			read(map[string]any{"sub": v})
		}
	}

	switch tok["act"].(type) {
	case int64, bool: // an unrelated claim that is also called act
	default:
		read(tok["act"])
	}
	if len(list) > MaxActors {
		return list[:MaxActors], false
	}
	return list, ok
}

// canMatch reports whether a match with these claim names applies to tok. It always does to the token itself. For an
// actor it must name one of the actor's own claims other than iss.
func (tok modelToken) canMatch(names []string) bool {
	own, isActor := tok[actorClaimsKey].(modelToken)
	return !isActor || slices.ContainsFunc(names, func(n string) bool { return n != "iss" && own.lookup(n) != nil })
}

// lookup returns the value of a claim, whose name may be a JSON pointer, or nil if it is missing.
func (tok modelToken) lookup(name string) any {
	if name == "iss" && tok[name] == nil {
		return "" // the issuer of tokens without one
	}
	if name[0] != '/' {
		return tok[name]
	}

	var at any = map[string]any(tok)
	for _, part := range strings.Split(name[1:], "/") {
		switch v := at.(type) {
		case map[string]any:
			at = v[part]
		case []any:
			return struct{}{} // in an array: cannot be compared
		default:
			return nil
		}
	}
	return at
}

// isComparable reports whether a claim can be compared with the values of a match: it is missing, an integer, a
// boolean, a string that is not too long, or a flat array of such values.
func isComparable(v any) bool {
	switch s := v.(type) {
	case string:
		return len(s) <= MaxValueBytes
	case int64, bool:
		return true
	case []any:
		for _, e := range s {
			if _, list := e.([]any); list || !isComparable(e) {
				return false
			}
		}
		return true
	}
	return v == nil
}

// claimEquals reports whether a JSON value has the same type and value as v.
func claimEquals(claim any, v Value) bool {
	switch c := claim.(type) {
	case string:
		s, ok := v.AsString()
		return ok && s == c
	case int64:
		n, ok := v.AsInt()
		return ok && n == c
	case bool:
		b, ok := v.AsBool()
		return ok && b == c
	}
	return false
}

// matches reports whether the token has every value of m, either as the claim itself or as an element of it.
func (tok modelToken) matches(m Match) bool {
	for _, c := range m.claims {
		claim := tok.lookup(c.name)
		list, ok := claim.([]any)
		if !ok {
			list = []any{claim}
		}
		if !slices.ContainsFunc(list, func(e any) bool { return claimEquals(e, c.value) }) {
			return false
		}
	}
	return true
}

// decidable reports whether the token can be Active while a shape with these claim names is live. It can if one of the
// claims is missing, or if all can be compared. If no record of the shape can still revoke (inForce is false), it is
// enough that one can be compared, provided that those that cannot are not iss, jti or sid.
func (tok modelToken) decidable(names []string, inForce bool) bool {
	var uncomparable []string
	for _, n := range names {
		claim := tok.lookup(n)
		if list, ok := claim.([]any); claim == nil || ok && len(list) == 0 {
			return true // nothing can match
		}
		if !isComparable(claim) {
			uncomparable = append(uncomparable, n)
		}
	}

	isID := func(n string) bool { return n == "iss" || n == "jti" || n == "sid" }
	return len(uncomparable) == 0 ||
		!inForce && len(uncomparable) < len(names) && !slices.ContainsFunc(uncomparable, isID)
}

// time returns a time claim in Unix milliseconds. ok is false if it is missing, not a number, or out of range.
func (tok modelToken) time(name string) (ms int64, ok bool) {
	switch n := tok[name].(type) {
	case int64:
		return n * 1000, n >= 0 && n < maxNumericDate
	case float64:
		return int64(n * 1000), n >= 0 && n < maxNumericDate // exact, since the tests use half seconds
	}
	return 0, false
}

// revokes reports whether the rules of one record revoke the token.
func (m *model) revokes(rules []Revocation, tok modelToken, now int64) bool {
	if len(rules) == 0 || m.deadline(rules) < now/1000 ||
		!tok.canMatch(rules[0].Shape.Names) || !tok.matches(rules[0].Match) {
		return false
	}

	// Merge the rules: the largest value and the latest expiry win.
	first := m.inForce(rules)[0]
	threshold := first.Value
	until := int64(0)
	for _, r := range m.inForce(rules) {
		threshold = max(threshold, r.Value)
		until = max(until, int64(r.ExpiresAt))
	}

	switch first.Class {
	case ClassDeny:
		return true
	case ClassBlock:
		return now/1000 <= until
	case ClassBelow:
		version := tok
		if own, isActor := tok[actorClaimsKey].(modelToken); isActor {
			version = own
		}
		switch v := version.lookup(first.Shape.Compared).(type) {
		case int64:
			return v < threshold
		case string:
			n, err := strconv.ParseInt(v, 10, 64)
			return err != nil || n < threshold
		}
		return true
	case ClassIssuedBefore:
		iat, ok := tok.time("iat")
		return (!ok || iat < threshold) && !m.isExempt(first, threshold, tok, now)
	}
	return false
}

// isExempt reports whether the token has a live exemption from cutoff that was made at threshold or later.
func (m *model) isExempt(cutoff Revocation, threshold int64, tok modelToken, now int64) bool {
	for _, keeps := range m.rules {
		k := keeps[0]
		if k.Class != ClassKeep || !slices.Equal(k.Shape.KeepOf, cutoff.Shape.Names) ||
			m.deadline(keeps) < now/1000 {
			continue
		}

		matches := true
		for _, c := range k.Match.claims {
			if v, ok := cutoff.Match.Get(c.name); ok {
				matches = matches && v == c.value
			} else {
				matches = matches && claimEquals(tok.lookup(c.name), c.value) // an array never matches here
			}
		}

		exemptFrom := int64(0)
		for _, r := range keeps {
			exemptFrom = max(exemptFrom, r.Value)
		}
		if matches && exemptFrom >= threshold {
			return true
		}
	}
	return false
}

// roundedFloat is a number so large that its issuer may have rounded it, so it can stand for any id. In sub it stands
// only for its own text.
const roundedFloat = 1e30

// modelReadings returns the values that a claim certainly stands for, and those that it may stand for. isRole says that
// the claim names a user or a session, so that the member "id" of an object is certain.
func modelReadings(claim any, isRole bool) (certain, possible []any) {
	switch v := claim.(type) {
	case []any:
		return v, nil
	case map[string]any:
		if isRole {
			return []any{v["id"]}, nil
		}
		return nil, []any{v["id"]}
	case float64:
		if v == roundedFloat {
			return nil, []any{v}
		}
		return []any{fmt.Sprint(v)}, nil
	}
	return []any{claim}, nil
}

// withReadings returns the token with its objects and floats replaced by their certain readings, and by the possible
// ones too if includePossible is set.
func (m *model) withReadings(tok modelToken, includePossible bool) modelToken {
	list := func(certain, possible []any) any {
		if includePossible {
			return append(certain, possible...)
		}
		return certain
	}

	iss, _ := tok["iss"].(string)
	replaced := maps.Clone(tok)
	for _, name := range randomNames {
		if v := tok[name]; !isComparable(v) {
			session := m.policy.Settings(iss).SessionClaim
			certain, possible := modelReadings(v, name == "sub" || name == "sid" || name == session)
			if name == "sub" && v == any(roundedFloat) {
				certain, possible = []any{fmt.Sprint(v)}, nil
			}
			if name == "sid" && session != name && tok[session] != nil {
				// the writer may have meant the configured claim
				stated, _ := modelReadings(tok[session], false)
				possible = append(possible, stated...)
			}
			replaced[name] = list(certain, possible)
		}
	}

	// The claim /org/id is nested, and needs its own treatment.
	switch org := tok["org"].(type) {
	case []any:
		replaced["org"] = nil
		switch org[0].(type) {
		case []any, map[string]any:
			certain, possible := modelReadings(org[0], false)
			replaced["org"] = map[string]any{"id": list(nil, slices.Concat(certain, possible))}
		}
	case map[string]any:
		if !isComparable(org["id"]) {
			replaced["org"] = map[string]any{"id": list(modelReadings(org["id"], false))}
		}
	}
	return replaced
}

// check returns the status of a token. It is Unknown if only a possible reading of a claim is revoked.
func (m *model) check(tok modelToken, now int64) Status {
	status := m.checkWithActors(m.withReadings(tok, true), now)
	if status == Revoked && m.checkWithActors(m.withReadings(tok, false), now) != Revoked {
		return Unknown
	}
	return status
}

// checkWithActors returns the worst status of the token and its actors.
func (m *model) checkWithActors(tok modelToken, now int64) Status {
	actors, ok := tok.actors()
	worst := Active
	for _, tok := range append([]modelToken{tok}, actors...) {
		switch m.checkOne(tok, now) {
		case Revoked:
			return Revoked
		case Unknown:
			worst = Unknown
		}
	}
	if !ok {
		return Unknown
	}
	return worst
}

// checkOne returns the status of the token alone, or of one actor.
func (m *model) checkOne(tok modelToken, now int64) Status {
	for _, rules := range m.rules {
		if m.revokes(rules, tok, now) {
			return Revoked
		}
	}

	// No rule revokes the token. It is Unknown if a live shape names a claim that cannot be compared.
	for shape, until := range m.liveUntil {
		names := strings.Split(strings.TrimPrefix(shape[:strings.IndexByte(shape, '}')], "{"), ",")
		if names[0] == "" {
			names = nil
		}
		if until >= now/1000 && !strings.HasSuffix(shape, " keep") && tok.canMatch(names) &&
			!tok.decidable(names, m.inForceUntil[shape] >= now/1000) {
			return Unknown
		}
	}

	// It is also Unknown if a revocation of it may have expired already.
	iat, hasIAT := tok.time("iat")
	exp, hasExp := tok.time("exp")
	iss, _ := tok["iss"].(string)
	if own, isActor := tok[actorClaimsKey].(modelToken); isActor && own["iss"] != nil {
		// The token's own times are checked in another call. Here only the retention of the actor's issuer counts.
		if hasIAT && now-iat > m.policy.Settings(iss).MaxTokenLifetime.Milliseconds()+m.slack*1000 {
			return Unknown
		}
		return Active
	}
	switch {
	case !hasIAT || !hasExp:
		return Unknown
	case exp-iat > m.policy.Settings(iss).MaxTokenLifetime.Milliseconds():
		return Unknown
	case exp+m.slack*1000 < now:
		return Unknown
	}
	return Active
}

// The random tests use few claim names and values, so that revocations often match tokens.
var (
	randomNames  = []string{"iss", "sub", "jti", "sid", "aud", "ver", "/org/id"}
	randomValues = []any{"a", "b", "1", int64(1), int64(2), true}
)

// modelTestPolicy is the policy of the random tests. Its issuers differ in lifetime, skew and session claim.
var modelTestPolicy = Policy{
	Default: Settings{MaxTokenLifetime: 2 * time.Hour, MaxSessionLifetime: 6 * time.Hour},
	Issuers: map[string]Settings{
		"a": {MaxTokenLifetime: time.Hour, Skew: 2 * time.Second},
		"b": {MaxTokenLifetime: 4 * time.Hour, SessionClaim: "aud"},
	},
}

// drawValue draws one of randomValues.
func drawValue(t *rapid.T, label string) Value {
	switch v := rapid.SampledFrom(randomValues).Draw(t, label).(type) {
	case string:
		return String(v)
	case int64:
		return Int(v)
	case bool:
		return Bool(v)
	}
	panic("unreachable")
}

// drawMatch draws a match with up to maxClaims of randomNames.
func drawMatch(t *rapid.T, label string, maxClaims int) Match {
	names := rapid.SliceOfNDistinct(rapid.SampledFrom(randomNames), 0, maxClaims, rapid.ID[string]).Draw(t, label)
	values := map[string]Value{}
	for _, n := range names {
		values[n] = drawValue(t, label+"."+n)
	}
	m, err := NewMatch(values)
	if err != nil {
		t.Fatalf("NewMatch: %v", err)
	}
	return m
}

// drawRequest draws a request of any kind. Not all of them are valid, so Plan may refuse it.
func drawRequest(t *rapid.T, now int64) Request {
	r := Request{
		Match:  drawMatch(t, "match", 3),
		Reason: Reason(rapid.IntRange(0, int(reasonCount)-1).Draw(t, "reason")),
	}

	switch rapid.IntRange(0, 7).Draw(t, "event") {
	case 0, 1: // the default rule for the match
	case 2:
		r.IssuedBefore = now + rapid.Int64Range(-3*hour, 5*second).Draw(t, "issued before")
	case 3:
		r.Cutoff = true
	case 4:
		r.Below = &Below{Claim: "ver", Value: rapid.Int64Range(0, 3).Draw(t, "below")}
	case 5:
		r.Action = Block
	case 6:
		r.Action = Unblock
	case 7:
		for range rapid.IntRange(1, 2).Draw(t, "keeps") {
			name := rapid.SampledFrom([]string{"jti", "sid", "aud"}).Draw(t, "kept")
			values := map[string]Value{name: drawValue(t, "kept value")}
			if rapid.Bool().Draw(t, "kept iss") {
				values["iss"] = drawValue(t, "kept issuer")
			}
			m, err := NewMatch(values)
			if err != nil {
				t.Fatalf("NewMatch: %v", err)
			}
			r.Keep = append(r.Keep, m)
		}
	}

	if r.Action != Unblock && rapid.IntRange(0, 3).Draw(t, "stated") == 0 {
		r.ExpiresAt = now + rapid.Int64Range(-hour, 8*hour).Draw(t, "expires")
	}
	return r
}

// drawToken draws a token that was issued around now. Some of its claims may be missing, arrays, objects or floats, and
// it may have actors.
func drawToken(t *rapid.T, now int64) modelToken {
	tok := modelToken{}
	for _, n := range randomNames {
		if rapid.IntRange(0, 3).Draw(t, "has "+n) == 0 {
			continue
		}
		var v any = rapid.SampledFrom(randomValues).Draw(t, n)
		switch rapid.IntRange(0, 19).Draw(t, n+" odd") {
		case 0:
			v = []any{rapid.SampledFrom(randomValues).Draw(t, n+"[0]"), v}
		case 1:
			v = map[string]any{"id": v}
		case 2:
			v = rapid.SampledFrom([]float64{1.5, roundedFloat}).Draw(t, n+" float")
		}
		if n == "/org/id" {
			tok["org"] = map[string]any{"id": v}
			if rapid.IntRange(0, 19).Draw(t, "org is an array") == 0 {
				tok["org"] = []any{v}
			}
			continue
		}
		tok[n] = v
	}

	if rapid.IntRange(0, 2).Draw(t, "has act") == 0 {
		tok["act"] = drawActors(t, 3)
	}

	iat := now/1000 + rapid.Int64Range(-5*3600, 60).Draw(t, "iat")
	switch rapid.IntRange(0, 9).Draw(t, "iat is") {
	case 0: // missing
	case 1:
		tok["iat"] = "yesterday"
	case 2:
		tok["iat"] = float64(iat) + 0.5
	default:
		tok["iat"] = iat
	}
	if rapid.IntRange(0, 9).Draw(t, "has exp") > 0 {
		tok["exp"] = iat + rapid.Int64Range(1, 5*3600).Draw(t, "lifetime")
	}
	return tok
}

// drawActors draws an act claim, nested up to depth levels. It is usually an object, and sometimes a scalar or an
// array.
func drawActors(t *rapid.T, depth int) any {
	value := func(label string) any { return rapid.SampledFrom(randomValues).Draw(t, label) }
	switch k := rapid.IntRange(0, 15).Draw(t, "act is"); {
	case k == 0:
		return value("act")
	case k < 3 && depth > 0:
		list := []any{}
		for range rapid.IntRange(0, 3).Draw(t, "actors") {
			list = append(list, drawActors(t, depth-1))
		}
		return list
	case k == 3:
		list := []any{}
		for range rapid.IntRange(MaxActors-1, MaxActors+1).Draw(t, "many actors") {
			list = append(list, value("actor"))
		}
		return list
	}

	actor := map[string]any{}
	for _, name := range []string{"sub", "client_id", "iss", "sid", "aud", "ver"} {
		if rapid.IntRange(0, 2).Draw(t, "actor has "+name) == 0 {
			actor[name] = value("actor's " + name)
		}
	}
	if depth > 0 && rapid.Bool().Draw(t, "another actor") {
		actor["act"] = drawActors(t, depth-1)
	}
	return actor
}

// payload returns the token as JSON, with sorted keys. A float keeps its decimal point, so that it is parsed as a float
// again.
func (tok modelToken) payload() string {
	var write func(b *strings.Builder, v any)
	write = func(b *strings.Builder, v any) {
		switch v := v.(type) {
		case map[string]any:
			names := make([]string, 0, len(v))
			for n := range v {
				names = append(names, n)
			}
			sort.Strings(names)
			b.WriteByte('{')
			for i, n := range names {
				if i > 0 {
					b.WriteByte(',')
				}
				fmt.Fprintf(b, "%q:", n)
				write(b, v[n])
			}
			b.WriteByte('}')
		case []any:
			b.WriteByte('[')
			for i, e := range v {
				if i > 0 {
					b.WriteByte(',')
				}
				write(b, e)
			}
			b.WriteByte(']')
		case string:
			fmt.Fprintf(b, "%q", v)
		case float64:
			fmt.Fprintf(b, "%.1f", v)
		default:
			fmt.Fprint(b, v)
		}
	}

	var b strings.Builder
	write(&b, map[string]any(tok))
	return b.String()
}

// checkExplain stops the test unless Explain returns the verdict v, and has a step that revokes exactly if v is
// Revoked.
func checkExplain(t *rapid.T, table *Table, c *Claims, now int64, v Verdict) {
	again, steps := table.Explain(c, now)
	if again != v {
		t.Fatalf("Explain = %+v, want %+v as from Check", again, v)
	}
	revokes := slices.ContainsFunc(steps, func(s Step) bool { return s.Result == "revokes" })
	if revokes != (v.Status == Revoked) {
		t.Fatalf("Explain steps = %+v for the status %s, want a step that revokes exactly if revoked", steps, v.Status)
	}
}

// A table gives the same statuses as the reference model, through any sequence of writes, sweeps and passing time.
// Explain agrees with Check throughout.
func TestTableAgreesWithModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newTable(t, modelTestPolicy)
		m := newModel(table.Policy())
		now := t0

		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			// Let time pass, sweep, or write to both.
			switch rapid.IntRange(0, 9).Draw(t, "step") {
			case 0:
				now += rapid.Int64Range(0, 3*hour).Draw(t, "later")
			case 1:
				table.Sweep(now)
			default:
				plan, err := table.planBare(drawRequest(t, now), now, now)
				if err != nil {
					continue
				}
				for _, r := range plan.Revocations {
					putRevocation(t, table, r, now)
					m.merge(r, now)
				}
			}

			// Compare the statuses of random tokens.
			for range 4 {
				tok := drawToken(t, now)
				c := claims(t, tok.payload())
				v := table.Check(c, now)
				if want := m.check(tok, now); v.Status != want {
					t.Fatalf("at t0%+d: Check(%s) = %s (cause %q, rule %+v), want %s as in the model",
						now-t0, tok.payload(), v.Status, v.Cause, v.Rule, want)
				}
				checkExplain(t, table, c, now, v)
			}
		}
	})
}

// Two tables that merge the same records end up with the same content and the statuses of the model, whatever the
// order, and whether a record arrives once or twice.
func TestOrderOfMergesDoesNotMatter(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newTable(t, modelTestPolicy)
		m := newModel(table.Policy())
		var all []Revocation
		for range rapid.IntRange(1, 12).Draw(t, "requests") {
			at := t0 - rapid.Int64Range(0, 2*hour).Draw(t, "made before")
			plan, err := table.planBare(drawRequest(t, at), at, at)
			if err == nil {
				all = append(all, plan.Revocations...)
			}
		}

		// One table gets the revocations in order. The other gets each twice, in random order.
		other := newTable(t, modelTestPolicy)
		random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "order"), 0))
		for _, r := range all {
			putRevocation(t, table, r, t0)
			m.merge(r, t0)
		}
		for _, i := range append(random.Perm(len(all)), random.Perm(len(all))...) {
			putRevocation(t, other, all[i], t0)
		}
		if a, b := liveRecords(table, t0), liveRecords(other, t0); !slices.Equal(a, b) {
			t.Fatalf("records after shuffled merges:\n%+v\nwant those after merges in order:\n%+v", b, a)
		}

		for range 8 {
			at := t0 + rapid.Int64Range(0, 10*hour).Draw(t, "checked later")
			tok := drawToken(t, at)
			c := claims(t, tok.payload())
			a, b := table.Check(c, at), other.Check(c, at)
			want := m.check(tok, at)
			if a.Status != want || b.Status != want {
				t.Fatalf("at t0%+d: Check(%s) = %s (in order) and %s (shuffled), want %s as in the model",
					at-t0, tok.payload(), a.Status, b.Status, want)
			}
		}
	})
}

// Without an exemption or an unblock, a Revoked token does not become Active before the rule's ExpiresAt, whatever is
// merged in whatever order.
func TestRevokedStaysRevoked(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newTable(t, modelTestPolicy)
		var pending []Revocation // all that were planned, whether merged or not
		type revoked struct {
			c     *Claims
			until int64 // ExpiresAt of the rule that revoked it, in milliseconds
		}
		var seen []revoked
		now := t0

		for range rapid.IntRange(2, 20).Draw(t, "steps") {
			// Plan a request that cannot relax a rule. A later block may shorten an earlier one on purpose, so all
			// blocks get the default length.
			r := drawRequest(t, now)
			if r.Action == Unblock || len(r.Keep) > 0 {
				r = Request{Match: r.Match}
			}
			if r.Action == Block {
				r.ExpiresAt = 0
			}
			if plan, err := table.planBare(r, now, now); err == nil {
				pending = append(pending, plan.Revocations...)
			}

			// Sometimes deliver one of the planned revocations, possibly again.
			if len(pending) > 0 && rapid.Bool().Draw(t, "deliver") {
				i := rapid.IntRange(0, len(pending)-1).Draw(t, "which")
				putRevocation(t, table, pending[i], now)
			}

			// Remember a random token if it is revoked.
			c := claims(t, drawToken(t, now).payload())
			if v := table.Check(c, now); v.Status == Revoked {
				seen = append(seen, revoked{c, int64(v.Rule.ExpiresAt) * 1000})
			}

			// Let time pass, and check all remembered tokens again.
			now += rapid.Int64Range(0, hour).Draw(t, "later")
			if rapid.Bool().Draw(t, "sweep") {
				table.Sweep(now)
			}
			for _, s := range seen {
				if v := table.Check(s.c, now); now <= s.until && v.Status == Active {
					t.Fatalf("Check(revoked token, %d ms before ExpiresAt) = active, want revoked or unknown",
						s.until-now)
				}
			}
		}
	})
}

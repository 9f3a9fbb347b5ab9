package revocation

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// maxStencilTags is the most lookups that a token with a stencil may need.
const maxStencilTags = 16

// Why a token has no stencil. Libraries show these texts, so they quote no value.
var (
	errStencilActors    = errors.New("the token has an act claim")
	errStencilRefresh   = errors.New("the token is a refresh token, and a node must see each of those")
	errStencilUser      = errors.New("the user's id has an unusual format")
	errStencilIssuer    = errors.New("the token's iss is no string of at most 512 bytes")
	errStencilTimes     = errors.New("the token lacks iat or exp, or has one in an unusual form")
	errStencilBackdated = errors.New("the issuer backdates its tokens, as Microsoft Entra does")
	errStencilSessions  = errors.New("the token lacks iat, and the issuer's sessions may be shorter than its tokens")
	errStencilTags      = fmt.Errorf("the token needs more than %d lookups, one for each value that revocations name",
		maxStencilTags)
	errStencilNoJTI = errors.New("a token without jti is revoked, and only a node can tell it from these claims, " +
		"which have none either: check the whole token, or give tokens a jti")
)

// stencilMaker makes the stencil of one token.
type stencilMaker struct {
	tagfilter.Stencil
	template *tagfilter.Template
	claims   *Claims // those of the token
	marked   *Claims // those of template.Marked, which show the hole that each value comes from
}

func (s filterSource) Stencil(payload string, claims any, wall, now int64) (*tagfilter.Stencil, error) {
	m, err := newStencilMaker(payload, claims.(*Claims))
	if err != nil {
		return nil, err
	}

	// A new snapshot changes the slot Everything, which voids the stencil.
	v := s.table.snapshot.Load()
	settings := v.policy.settings(m.claims.Issuer())
	if err := m.limitKinds(settings); err != nil {
		return nil, err
	}
	issued, end, err := m.limitTimes(settings, min(wall, now), max(wall, now))
	if err != nil {
		return nil, err
	}
	if issued != nil {
		m.NewestMS = wall + settings.Skew.Milliseconds()
	} else if settings.LifetimeWithoutIAT > 0 {
		m.NewestMS = wall + (settings.Skew + settings.LifetimeWithoutIAT).Milliseconds()
	}

	for i := range v.steps {
		st := &v.steps[i]
		sameHash := func(o step) bool { return o.keySlot == st.keySlot && slices.Equal(o.shape.Names, st.shape.Names) }
		if slices.ContainsFunc(v.steps[:i], sameHash) {
			continue
		}
		if err := m.addStep(st); err != nil {
			return nil, err
		}
	}

	if m.Pattern, err = m.template.Pattern(); err != nil {
		return nil, err
	}
	m.Issued, m.End, m.KeepMS = issued.Group(), end.Group(), longestValidity.Milliseconds()
	return &m.Stencil, nil
}

func newStencilMaker(payload string, c *Claims) (m *stencilMaker, err error) {
	switch {
	case c.chain != nil:
		return nil, errStencilActors
	case IsRefresh(c): // see [Table.Witness]
		return nil, errStencilRefresh
	case c.known[placeIssuer].kind > KindString:
		return nil, errStencilIssuer
	}

	m = &stencilMaker{Stencil: tagfilter.Stencil{Tags: []uint32{}, Hashes: []tagfilter.Hash{}}, claims: c}
	if m.template, err = tagfilter.NewTemplate(payload); err != nil {
		return nil, err
	}
	if m.marked, err = ParseClaims([]byte(m.template.Marked)); err != nil {
		return nil, err
	}
	m.marked.known[placeKID], m.marked.known[placeSHA256] = c.known[placeKID], c.known[placeSHA256]

	if h := m.holeOf(&m.marked.known[placeIssuer]); h != nil {
		h.Fix() // the issuer decides on the settings
	}
	return m, nil
}

// holeOf returns the hole that a value of m.marked comes from, or nil.
func (m *stencilMaker) holeOf(v *Value) *tagfilter.Hole {
	switch v.kind {
	case KindString:
		return m.template.StringHole(v.s)
	case KindInt:
		return m.template.NumberHole(v.n)
	}
	return nil
}

// limitKinds keeps the stencil from clearing tokens that the [TokenStats] must see, because they decide whether a
// logout fails: refresh tokens, and those whose user has an id of another format.
func (m *stencilMaker) limitKinds(s *Settings) error {
	for _, name := range typeClaims {
		if h := m.holeOf(new(m.marked.Lookup(name))); h != nil {
			h.ExcludeRefresh()
		}
	}
	for _, user := range []Value{m.marked.known[placeUser], m.marked.Find(s.roleClaims()[userRole])} {
		if h := m.holeOf(&user); h != nil && !h.KeepIDFormat() {
			return errStencilUser
		}
	}
	return nil
}

// limitTimes sets limits within which [Settings.checkLifetime] has no objection, and returns the holes that they apply
// to. issued is nil if the token has no time of issue. The present lies between early and late, in Unix milliseconds.
func (m *stencilMaker) limitTimes(s *Settings, early, late int64) (issued, end *tagfilter.Hole, err error) {
	if s.Backdated != 0 {
		return nil, nil, errStencilBackdated
	}

	// A stencil has one lifetime for old and new tokens, so it takes the lowest: that of the oldest possible token.
	c := m.claims
	life := s.retention(c, unknownTime)

	issued, exp := m.template.NumberHole(m.marked.iat/1000), m.template.NumberHole(m.marked.exp/1000)
	if c.hasIAT != (issued != nil) || c.hasExp != (exp != nil) || c.expProblem != "" {
		return nil, nil, errStencilTimes
	}
	var fraction int64 // a group has only the whole seconds
	if exp != nil && exp.HasFraction() {
		fraction = 1
	}

	m.Life, m.Earliest, m.Latest = tagfilter.NoFloor, late/1000+1, tagfilter.NoFloor-1
	switch {
	case c.hasIAT && c.hasExp:
		m.Life = min(m.Life, life/1000-fraction)
	case !s.OneDate && !s.AgesOut || c.usesOrigIAT:
		return nil, nil, errStencilTimes
	case c.hasIAT:
		m.Earliest = max(m.Earliest-life/1000, 0)
	case !c.hasExp || s.MaxTokenLifetime == Unlimited:
		return nil, nil, errStencilTimes
	case s.hasSession(c) && s.hasShortSessions(): // such a token counts as older than it is
		return nil, nil, errStencilSessions
	default:
		m.Latest = min(m.Latest, (early+min(life, s.maxUndatedLifetime())+issuedAtLeeway)/1000-fraction)
	}

	end = cmp.Or(exp, issued)
	end.Capture()
	cmp.Or(issued, end).Capture()
	return issued, end, nil
}

// addStep adds the tags that a step looks up: one, or one for each combination of the elements of arrays.
func (m *stencilMaker) addStep(st *step) error {
	for elem, count := int32(0), int32(1); elem < count; elem++ {
		state, elems, outcome := st.hash(m.claims, elem)
		if outcome == KindMissing || elems == 0 {
			return nil
		}
		if len(m.Hashes)+len(m.Tags) == maxStencilTags {
			return errStencilTags
		}
		count = elems

		if slices.Contains(st.shape.Names, tokenTimes) || slices.Contains(st.shape.Names, tokenAmbiguousTimes) {
			return errStencilNoJTI
		}
		prefix, parts, ok := m.split(st, elem)
		if !ok || outcome == KindUnusable {
			return fmt.Errorf("revocations name the claims %q, and a library can compare only integers and ASCII "+
				"strings without escapes", st.shape.Names)
		}

		tag := uint32(state.fingerprint().Lo)
		if parts == nil {
			m.Tags = append(m.Tags, tag)
		} else {
			m.Hashes = append(m.Hashes, begunHash(&prefix, parts, tag))
		}
	}
	return nil
}

// split divides the message of a lookup into a prefix that all tokens of the stencil share, and the parts from the
// first value that varies. ok is false if a library could not make these parts.
func (m *stencilMaker) split(st *step, elem int32) (prefix hashPrefix, parts []any, ok bool) {
	var buf, markedBuf [maxShapeNames]*Value
	markers := st.shape.values(m.marked, elem, &markedBuf)

	prefix = st.prefix
	for i, v := range st.shape.values(m.claims, elem, &buf) {
		place, h := st.names[i].place, m.holeOf(markers[i])
		switch {
		case !v.isScalar():
			return prefix, nil, false
		case place == placeSHA256:
			parts = append(parts, 0)
		case place < placeKID && h != nil && !h.Fixed(): // from placeKID on, values are not in the payload
			if !h.Hashable() {
				return prefix, nil, false
			}
			h.Capture()
			parts = append(parts, h)
		case place != placeIssuer && *v != *markers[i]: // a boolean
			return prefix, nil, false
		case parts == nil:
			prefix = prefix.with(v)
		default:
			parts = append(parts, hex.EncodeToString(hashInput(v)))
		}
	}
	return prefix, parts, true
}

// begunHash returns the hash that continues p with parts.
func begunHash(p *hashPrefix, parts []any, tag uint32) tagfilter.Hash {
	var state []byte
	for _, word := range []uint64{p.v0, p.v1, p.v2, p.v3} {
		state = binary.LittleEndian.AppendUint64(state, word)
	}
	rest := binary.LittleEndian.AppendUint64(nil, p.rest)[:p.restBits/8]

	parts = slices.Insert(parts, 0, any(hex.EncodeToString(rest)))
	return tagfilter.Hash{State: hex.EncodeToString(state), Size: p.size &^ 7, Parts: parts, Tag: tag}
}

// hashInput returns the bytes that [hashPrefix.with] absorbs for a scalar.
func hashInput(v *Value) []byte {
	if v.kind == KindString {
		return append(binary.BigEndian.AppendUint16([]byte{byte(v.kind)}, uint16(len(v.s))), v.s...)
	}
	return binary.BigEndian.AppendUint64([]byte{byte(v.kind), 0, 8}, uint64(v.n))
}

package revocation

// Object is a JSON object decoded by [ParseObject]. It must not be changed.
type Object []Member

// Member is a member of an [Object]. Its value is nil, a bool, a float64, a string, an Object, or a []any of these.
type Member struct {
	Name  string // the key in the JSON object, with its escapes resolved
	Value any    // the decoded JSON value
}

// ParseObject is [ParseClaims] for a caller that also needs the payload as encoding/json would decode it. One pass
// produces both, so they cannot disagree. The Object is nil if a number is too large for a float64.
func ParseObject(payload []byte) (*Claims, Object, error) {
	s := parserScratchPool.Get().(*parserScratch)
	defer parserScratchPool.Put(s)

	p := parser{
		claims: &Claims{others: s.others[:0]}, buildsObject: true,
		memberNames: s.names[:0], openMembers: s.openMembers[:0],
	}
	if err := p.parse(payloadString(payload)); err != nil {
		return nil, nil, err
	}

	// Copy the claims out of the scratch memory, which goes back to the pool.
	p.claims.others = append([]claim(nil), p.claims.others...)
	if p.hasFloatOverflow {
		return p.claims, nil, nil
	}
	return p.claims, p.lastDecoded.(Object), nil
}

// pushDecoded saves p.lastDecoded, the value just read, on the stack p.openMembers until its object or array ends. name
// is the name of the member, or "" for an element of an array.
func (p *parser) pushDecoded(name string) {
	if p.buildsObject {
		p.openMembers = append(p.openMembers, Member{name, p.lastDecoded})
	}
}

// endObject completes a decoded object: it pops its members, p.openMembers[first:], and stores them in p.lastDecoded as
// an [Object].
func (p *parser) endObject(first int) {
	if p.buildsObject {
		p.lastDecoded = append(Object{}, p.openMembers[first:]...)
		p.openMembers = p.openMembers[:first]
	}
}

// endArray completes a decoded array: it pops its elements, p.openMembers[first:], and stores them in p.lastDecoded as
// a []any.
func (p *parser) endArray(first int) {
	if !p.buildsObject {
		return
	}
	list := make([]any, len(p.openMembers)-first)
	for i := range list {
		list[i] = p.openMembers[first+i].Value
	}
	p.lastDecoded = list
	p.openMembers = p.openMembers[:first]
}

// Map returns the object as encoding/json would decode it. All maps and slices in the result are new.
func (o Object) Map() map[string]any {
	m := make(map[string]any, len(o))
	for _, member := range o {
		m[member.Name] = mutableCopy(member.Value)
	}
	return m
}

// mutableCopy returns a deep copy of the value of a [Member], in which each Object has become a map.
func mutableCopy(v any) any {
	switch v := v.(type) {
	case Object:
		return v.Map()
	case []any:
		list := make([]any, len(v))
		for i := range v {
			list[i] = mutableCopy(v[i])
		}
		return list
	}
	return v
}

// Equal reports whether m is deeply equal to the result of [Object.Map].
func (o Object) Equal(m map[string]any) bool {
	if len(m) != len(o) || m == nil {
		return false
	}
	for i := range o {
		if got, ok := m[o[i].Name]; !ok || !equalJSON(o[i].Value, got) {
			return false
		}
	}
	return true
}

// equalJSON reports whether got, a value as encoding/json decodes it, equals want, the value of a [Member].
func equalJSON(want, got any) bool {
	switch want := want.(type) {
	case string:
		s, ok := got.(string)
		return ok && s == want
	case float64:
		f, ok := got.(float64)
		return ok && f == want

	case Object:
		m, _ := got.(map[string]any)
		return want.Equal(m)

	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) || list == nil {
			return false
		}
		for i := range want {
			if !equalJSON(want[i], list[i]) {
				return false
			}
		}
		return true
	}
	return want == got
}

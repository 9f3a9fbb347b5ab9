package revocation

import (
	"math/bits"
	"slices"
)

// RulesOut reports whether the claims that c has prove that no rule with these claim names and of this class matches,
// whatever values the missing claims have. It reads the markers of parts_markers.go. now is guarded time in
// milliseconds. For revokd's own packages only.
func (t *Table) RulesOut(c *Claims, names []string, class Class, now int64) bool {
	v, sec := t.snapshot.Load(), unixSeconds(now)
	for i := range v.steps {
		s := &v.steps[i]
		if s.horizon.Load() < sec || s.class != class.group() || !slices.Equal(s.shape.Names, names) {
			continue
		}
		var room [maxShapeNames]*Value
		values, open := s.shape.values(c, 0, &room), uint(0)
		for j, value := range values {
			if !value.scalar() {
				values[j], open = &unusable, open|1<<j
			}
		}
		if v.parts == nil || open == 0 || open&^s.shape.openable != 0 || bits.OnesCount(open) == len(values) ||
			s.shape.findClass(s.class, s.slot).unmarked.Load() >= sec {
			return false
		}
		reader := t.reader(now)
		if reader.time(parent{s.shape.starts[s.slot].hash(values), s.tweak.Hi}, pathMarker) != noPart {
			return false
		}
	}
	return true
}

package revocation

import (
	"math/bits"
	"slices"
)

// RulesOut reports whether the claims in c prove that no rule with these claim names and of this class matches,
// whatever values the missing claims have. It reads the wildcard index (see parts_wildcards.go). now is the
// jump-filtered time in Unix milliseconds.
func (t *Table) RulesOut(c *Claims, names []string, class Class, now int64) bool {
	snap := t.snapshot.Load()
	nowSeconds := unixSeconds(now)
	for i := range snap.steps {
		s := &snap.steps[i]
		if s.horizon.Load() < nowSeconds || s.class != class.group() || !slices.Equal(s.shape.Names, names) {
			continue
		}

		// Put a wildcard in place of each claim that is missing or cannot be compared.
		var buf [maxShapeNames]*Value
		values := s.shape.values(c, 0, &buf)
		wildcards := uint(0)
		for j, value := range values {
			if !value.isScalar() {
				values[j] = &unusableValue
				wildcards |= 1 << j
			}
		}

		// The index proves nothing if it has no entries for this set of wildcards, or if some live record was written
		// without entries.
		if snap.partShape == nil || wildcards == 0 || wildcards&^s.shape.wildcardMask != 0 ||
			bits.OnesCount(wildcards) == len(values) ||
			s.shape.findClass(s.class, s.keySlot).unindexedUntil.Load() >= nowSeconds {
			return false
		}

		reader := t.newPartReader(now)
		if reader.timeAt(parent{s.shape.statesAfterNames[s.keySlot].hash(values), s.tweak.Hi}, pathWildcard) != noPart {
			return false
		}
	}
	return true
}

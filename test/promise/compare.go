package main

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
)

// A comparison finds the breaks of a surface. Its rules are those of golang.org/x/exp/apidiff, which cannot be used
// because it identifies a type by its package: it takes a move behind an alias for a break, and then ignores the type's
// members. Here a type is whatever today's code has in its place.
type comparison struct {
	*surface
	successors map[*types.Named]*types.Named // today's type for each reachable one
	pending    []*types.Named                // those whose members are still to be compared
	breaks     breaks
}

func compare(s *surface, today *module) breaks {
	c := &comparison{surface: s, successors: map[*types.Named]*types.Named{}, breaks: breaks{}}
	lookup := func(old types.Object) types.Object {
		if p := today.public[old.Pkg().Path()]; p != nil {
			return p.types.Scope().Lookup(old.Name())
		}
		return nil
	}

	// A type that users can name is succeeded by the type of that name. Any other, by the first that takes its place.
	guarded := slices.DeleteFunc(slices.Clone(s.exported), func(obj types.Object) bool { return !s.names[obj] })
	for _, old := range guarded {
		t, _ := types.Unalias(old.Type()).(*types.Named)
		if now, ok := lookup(old).(*types.TypeName); ok && t != nil && s.nameOf(t) == old {
			c.same(t, now.Type())
		}
	}
	for _, old := range guarded {
		c.report(s.qualified(old), c.change(old, lookup(old)))
	}
	for i := 0; i < len(c.pending); i++ { // which grows meanwhile
		c.compareType(c.pending[i])
	}
	c.compareImplementations()
	return c.breaks
}

func (c *comparison) report(name, change string) {
	if change != "" {
		c.breaks[name] = change
	}
}

// same reports whether now takes the place of old, and notes the successors that it meets.
func (c *comparison) same(old, now types.Type) bool {
	old, now = types.Unalias(old), types.Unalias(now)
	oldShape, oldParts := split(old)
	shape, parts := split(now)
	named, ok := old.(*types.Named)
	if !ok {
		return oldShape == shape && slices.EqualFunc(oldParts, parts, c.same)
	}
	return c.succeeds(named.Origin(), now) && slices.EqualFunc(oldParts, parts, c.same)
}

// succeeds reports whether now is the successor of a defined type, apart from its type arguments.
func (c *comparison) succeeds(old *types.Named, now types.Type) bool {
	named, ok := now.(*types.Named)
	if !ok {
		return false
	}
	named = named.Origin()
	if !c.owns(old.Obj()) {
		return old.String() == named.String()
	}
	if c.successors[old] == nil {
		c.successors[old], c.pending = named, append(c.pending, old)
	}
	return c.successors[old] == named
}

// change says how a name, field or method has changed, or returns "" if its uses still compile.
func (c *comparison) change(old, now types.Object) string {
	if now == nil {
		return "removed"
	}
	// A variable can stand in for a function.
	_, wasFunc := old.(*types.Func)
	v, isVar := now.(*types.Var)
	standsIn := wasFunc && isVar && !v.IsField()
	sameKind := fmt.Sprintf("%T", old) == fmt.Sprintf("%T", now)
	if !(sameKind || standsIn) || !c.same(old.Type(), now.Type()) {
		return fmt.Sprintf("changed from %s to %s", c.describe(old), c.describe(now))
	}

	if old, ok := old.(*types.Const); ok {
		if value := now.(*types.Const).Val(); old.Val().Kind() != value.Kind() ||
			constant.Compare(old.Val(), token.NEQ, value) {
			return fmt.Sprintf("value changed from %s to %s", old.Val(), value)
		}
	}
	return ""
}

func (c *comparison) describe(obj types.Object) string { return types.ObjectString(obj, c.dir) }

func (c *comparison) compareType(old *types.Named) {
	now, name := c.successors[old], c.qualified(c.nameOf(old))
	switch {
	case !c.sameStructure(old, now):
		c.report(name, fmt.Sprintf("changed from %s to %s", c.describe(old.Obj()), c.describe(now.Obj())))
	case types.Comparable(old) && !types.Comparable(now):
		c.report(name, "no longer comparable")
	}

	for _, m := range c.members[old] {
		// A break of a promoted member is reported once, unless it is the promotion that broke.
		from := c.declarer(old, m)
		if from != old && c.successors[from] != nil && c.memberChange(from, m) != "" {
			continue
		}
		c.report(name+"."+m.Name(), c.memberChange(old, m))
	}

	// Generated interfaces gain a method with each new call of the API.
	isGenerated := isBelow(c.dir(old.Obj().Pkg()), "proto")
	oldInterface, _ := old.Underlying().(*types.Interface)
	newInterface, _ := now.Underlying().(*types.Interface)
	if oldInterface == nil || newInterface == nil || isSealed(oldInterface) || isGenerated {
		return
	}
	for m := range newInterface.Methods() {
		if member(old, m.Name()) == nil {
			c.report(name+"."+m.Name(), "added to an interface that users may implement")
		}
	}
}

// sameStructure compares two defined types, apart from their members.
func (c *comparison) sameStructure(old, now *types.Named) bool {
	if !slices.EqualFunc(constraints(old.TypeParams()), constraints(now.TypeParams()), c.same) {
		return false
	}
	if hasOnlyMembers(old) {
		return hasOnlyMembers(now) && types.IsInterface(old) == types.IsInterface(now)
	}
	return c.same(old.Underlying(), now.Underlying())
}

func (c *comparison) memberChange(old *types.Named, m types.Object) string {
	now := c.successors[old]
	if change := c.change(m, member(now, m.Name())); change != "" {
		return change
	}
	if _, isField := m.(*types.Var); isField && isDirect(old, m.Name()) && !isDirect(now, m.Name()) {
		return "now promoted, so a literal cannot set it"
	}
	if !needsPointer(old, m.Name()) && needsPointer(now, m.Name()) {
		return "now needs a pointer"
	}
	return ""
}

// compareImplementations finds the types that have lost an unexported method of an interface.
func (c *comparison) compareImplementations() {
	for oldInterface, newInterface := range c.successors {
		if i, ok := oldInterface.Underlying().(*types.Interface); !ok || !isSealed(i) {
			continue
		}
		for old, now := range c.successors {
			lost := types.AssignableTo(old, oldInterface) && !types.AssignableTo(now, newInterface)
			lostByPointer := types.AssignableTo(types.NewPointer(old), oldInterface) &&
				!types.AssignableTo(types.NewPointer(now), newInterface)
			if lost || lostByPointer {
				c.report(c.qualified(c.nameOf(old)), "no longer implements "+c.qualified(c.nameOf(oldInterface)))
			}
		}
	}
}

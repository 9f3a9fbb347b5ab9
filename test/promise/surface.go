package main

import (
	"go/token"
	"go/types"
	"maps"
	"slices"
)

// A surface is the part of a release that users can reach from its documented API.
type surface struct {
	*module
	comments map[token.Pos]string
	exported []types.Object        // the names of the public packages
	shown    map[types.Object]bool // those that the user docs show
	selected map[string]bool       // the fields and methods that they show, of whatever type

	names   map[types.Object]bool           // the guarded ones of exported
	members map[*types.Named][]types.Object // the reachable types, with their guarded fields and methods
}

func newSurface(release *module, docs userDocs) *surface {
	s := &surface{
		module: release, comments: comments(release.files),
		shown: map[types.Object]bool{}, selected: map[string]bool{},
		names: map[types.Object]bool{}, members: map[*types.Named][]types.Object{},
	}
	for _, path := range slices.Sorted(maps.Keys(s.public)) {
		scope := s.public[path].types.Scope()
		for _, name := range scope.Names() {
			if token.IsExported(name) {
				s.exported = append(s.exported, scope.Lookup(name))
			}
		}
	}
	for _, text := range docs {
		for _, sel := range selectors(text) {
			if obj := s.lookup(sel); obj != nil {
				s.shown[obj] = true
			} else {
				s.selected[sel.name] = true
			}
		}
	}

	for _, obj := range s.exported {
		if s.shown[obj] || isInRoot(s.dir(obj.Pkg())) {
			s.guard(obj)
		}
	}
	for _, p := range s.public {
		for _, f := range p.files {
			if isInRoot(s.dir(p.types)) {
				s.guardValuesIn(f.Doc.Text())
			}
		}
	}
	return s
}

// lookup returns the name of a public package that sel spells, or nil.
func (s *surface) lookup(sel selector) types.Object {
	for _, obj := range s.exported {
		if obj.Name() == sel.name && obj.Pkg().Name() == sel.x {
			return obj
		}
	}
	return nil
}

// isForUsers reports whether the release lets users rely on obj, which its docs may show.
func (s *surface) isForUsers(obj types.Object, shown bool) bool {
	if !s.owns(obj) {
		return true
	}
	comment := s.comments[obj.Pos()]
	return !isReserved(comment) && (shown || !isDeprecated(comment))
}

// guard adds a name of a public package.
func (s *surface) guard(obj types.Object) {
	if !s.names[obj] && s.isForUsers(obj, s.shown[obj]) {
		s.names[obj] = true
		s.follow(obj)
	}
}

// follow adds what the type and the comment of a guarded name lead to.
func (s *surface) follow(obj types.Object) {
	s.reach(obj.Type())
	if s.owns(obj) && isInRoot(s.dir(obj.Pkg())) {
		s.guardValuesIn(s.comments[obj.Pos()])
	}
}

// guardValuesIn adds the errors, constants and functions that a doc comment of a root package tells its reader to use.
// Its links and types explain how things work, and would lead into the whole engine.
func (s *surface) guardValuesIn(comment string) {
	for _, sel := range selectors(docLink.ReplaceAllString(comment, "")) {
		switch obj := s.lookup(sel).(type) {
		case *types.Const, *types.Var, *types.Func:
			s.guard(obj)
		}
	}
}

// reach adds the module's types that occur in t, with their names, constants, fields and methods.
func (s *surface) reach(t types.Type) {
	t = types.Unalias(t)
	_, parts := split(t)
	for _, part := range parts {
		s.reach(part)
	}
	named, ok := t.(*types.Named)
	if !ok || !s.owns(named.Obj()) {
		return
	}
	named = named.Origin()
	if _, ok := s.members[named]; ok {
		return
	}

	s.members[named] = slices.DeleteFunc(membersOf(named), func(m types.Object) bool {
		return !s.isForUsers(m, s.selected[m.Name()])
	})
	for _, m := range s.members[named] {
		s.follow(m)
	}
	for _, obj := range s.exported {
		switch obj.(type) {
		case *types.TypeName, *types.Const:
			if types.Unalias(obj.Type()) == named {
				s.guard(obj)
			}
		}
	}
	if !hasOnlyMembers(named) {
		s.reach(named.Underlying())
	}
}

// nameOf returns the name by which users know a reachable type. If it has no public one, that is its own.
func (s *surface) nameOf(t *types.Named) types.Object {
	if s.names[t.Obj()] {
		return t.Obj()
	}
	for _, obj := range s.exported {
		if _, ok := obj.(*types.TypeName); ok && s.names[obj] && types.Unalias(obj.Type()) == t {
			return obj
		}
	}
	return t.Obj()
}

// qualified returns a name as .ci/breaks.txt has it, such as client/revokdhttp.Protect.
func (s *surface) qualified(obj types.Object) string { return s.dir(obj.Pkg()) + "." + obj.Name() }

// list returns the guarded names. A promoted field or method is listed only if its own type is not.
func (s *surface) list() (list []string) {
	for obj := range s.names {
		list = append(list, s.qualified(obj))
	}
	for t, members := range s.members {
		name := s.nameOf(t)
		for _, m := range members {
			if s.declarer(t, m) == t {
				list = append(list, s.qualified(name)+"."+m.Name())
			}
		}
	}
	slices.Sort(list)
	return list
}

// declarer returns the reachable type from which t has its member m. That is t, unless m is promoted.
func (s *surface) declarer(t *types.Named, m types.Object) *types.Named {
	if !isDirect(t, m.Name()) {
		for other, members := range s.members {
			if slices.Contains(members, m) && isDirect(other, m.Name()) {
				return other
			}
		}
	}
	return t
}

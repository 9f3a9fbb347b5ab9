package main

import (
	"fmt"
	"go/token"
	"go/types"
	"slices"
)

// split takes a type apart. Two types are the same if their shapes are equal and their parts are the same. The shape
// of a defined type leaves out its name.
func split(t types.Type) (shape string, parts []types.Type) {
	switch t := t.(type) {
	case *types.Basic:
		return types.Typ[t.Kind()].Name(), nil // byte is uint8
	case *types.Pointer:
		return "*", []types.Type{t.Elem()}
	case *types.Slice:
		return "[]", []types.Type{t.Elem()}
	case *types.Array:
		return fmt.Sprint("array", t.Len()), []types.Type{t.Elem()}
	case *types.Chan:
		return fmt.Sprint("chan", t.Dir()), []types.Type{t.Elem()}
	case *types.Map:
		return "map", []types.Type{t.Key(), t.Elem()}
	case *types.Named:
		return "defined", slices.Collect(t.TypeArgs().Types())
	case *types.TypeParam:
		return fmt.Sprint("parameter", t.Index()), nil
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			parts = append(parts, v.Type())
		}
		shape = fmt.Sprint("func", t.Params().Len(), t.Results().Len(), t.Variadic())
		return shape, append(parts, constraints(t.TypeParams())...)
	case *types.Struct:
		for i := range t.NumFields() {
			f := t.Field(i)
			shape, parts = fmt.Sprintln(shape, f.Name(), f.Embedded(), t.Tag(i)), append(parts, f.Type())
		}
		return "struct" + shape, parts
	case *types.Interface:
		for m := range t.Methods() {
			shape, parts = fmt.Sprintln(shape, m.Name()), append(parts, m.Type())
		}
		if !t.IsMethodSet() {
			parts = slices.AppendSeq(parts, t.EmbeddedTypes())
		}
		return "interface" + shape, parts
	case *types.Union:
		for term := range t.Terms() {
			shape, parts = fmt.Sprintln(shape, term.Tilde()), append(parts, term.Type())
		}
		return "union" + shape, parts
	}
	return t.String(), nil
}

func constraints(params *types.TypeParamList) (list []types.Type) {
	for p := range params.TypeParams() {
		list = append(list, p.Constraint())
	}
	return list
}

// hasOnlyMembers reports whether t is a struct or an interface, of whose underlying type users see only the members.
func hasOnlyMembers(t types.Type) bool {
	_, isStruct := t.Underlying().(*types.Struct)
	return isStruct || types.IsInterface(t)
}

// membersOf returns the exported fields and methods of a variable of type t, with the promoted ones.
func membersOf(t types.Type) (members []types.Object) {
	var names []string
	for _, receiver := range []types.Type{t, types.NewPointer(t)} {
		for m := range types.NewMethodSet(receiver).Methods() {
			names = append(names, m.Obj().Name())
		}
	}
	names = append(names, fieldNames(t, map[*types.Struct]bool{})...)

	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if m := member(t, name); m != nil && token.IsExported(name) {
			members = append(members, m)
		}
	}
	return members
}

// fieldNames returns the names of the fields of t and of the structs that it embeds.
func fieldNames(t types.Type, seen map[*types.Struct]bool) (names []string) {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return nil
	}
	seen[s] = true
	for f := range s.Fields() {
		names = append(names, f.Name())
		if f.Embedded() {
			names = append(names, fieldNames(f.Type(), seen)...)
		}
	}
	return names
}

// member returns the exported field or method of a variable of type t, or nil.
func member(t types.Type, name string) types.Object {
	obj, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
	return obj
}

// isDirect reports whether t has the member without promotion.
func isDirect(t types.Type, name string) bool {
	_, index, _ := types.LookupFieldOrMethod(t, true, nil, name)
	return len(index) == 1
}

// needsPointer reports whether only a pointer to t has the method.
func needsPointer(t types.Type, name string) bool {
	obj, _, _ := types.LookupFieldOrMethod(t, false, nil, name)
	return obj == nil
}

// isSealed reports whether an interface has an unexported method, so that users cannot implement it.
func isSealed(t *types.Interface) bool {
	return slices.ContainsFunc(slices.Collect(t.Methods()), func(m *types.Func) bool { return !m.Exported() })
}

package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

func (s Span) String() string { return s.From.UTC().Format("15:04:05.000") }

func (c Claims) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		switch value := c[name].(type) {
		case []string: // only names with a dash occur in requests
			named := slices.DeleteFunc(slices.Clone(value), func(v string) bool { return !strings.Contains(v, "-") })
			parts = append(parts, fmt.Sprintf("%s=%v of %d", name, named, len(value)))
		case string:
			parts = append(parts, fmt.Sprintf("%s=%q", name, value))
		default:
			parts = append(parts, fmt.Sprintf("%s=%v", name, value))
		}
	}
	return "{" + strings.Join(parts, " ") + "}"
}

func (t *Token) String() string {
	if t.Expired {
		return fmt.Sprintf("%s (expired) %v", t.Name, t.Claims)
	}
	return fmt.Sprintf("%s of %v %v", t.Name, t.Issued, t.Claims)
}

func (k Keep) String() string {
	switch {
	case k.JTI != "":
		return "jti " + k.JTI
	case k.Session != "":
		return "session " + k.Session
	}
	return k.Token.String()
}

func (r *Request) String() string {
	text := string(r.Action)
	add := func(given bool, words ...any) {
		if given {
			text += " " + strings.TrimSpace(fmt.Sprintln(words...))
		}
	}
	add(r.Scope != "", "the", r.Scope, "of")
	add(r.Token != nil, r.Token)
	add(len(r.Who) > 0, "who", strings.TrimPrefix(fmt.Sprint(r.Who), "map"))
	add(r.Token == nil, "match", r.Match)
	add(r.Before != Span{}, "before", r.Before)
	add(r.Below != "", "below", r.Below, r.Version)
	add(r.Keeps != nil, "keeps", r.Keeps)
	add(r.Grant != nil, "under the grant", r.Grant)
	return text
}

func (a Answers) String() string {
	var words []string
	for word, right := range map[string]bool{"active": a.Active, "revoked": a.Revoked, "unknown": a.Unknown} {
		if right {
			words = append(words, word)
		}
	}
	slices.Sort(words)
	return strings.Join(words, " or ")
}

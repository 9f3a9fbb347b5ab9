package clustersecret

import (
	"errors"
	"slices"
	"strings"
)

// An Edit changes a cluster secret file. It gets the file both parsed, as f, and as text, and returns the new text. An
// Edit preserves comments and unrelated lines, and is idempotent.
type Edit func(f *File, text string) (string, error)

// AllowReader returns an [Edit] that adds a caller of kind [Reader], unless the file has a reader of that name.
func AllowReader(name string) Edit {
	return func(f *File, text string) (string, error) {
		if slices.ContainsFunc(f.callers, func(c caller) bool { return c.name == name && c.kind == Reader }) {
			return text, nil
		}
		line, err := f.Add(Reader, name)
		return appendLine(text, line), err
	}
}

// BeginRotation is an [Edit] that adds a new secret, unless the file has several already.
func BeginRotation(f *File, text string) (string, error) {
	if len(f.secrets) > 1 {
		return text, nil
	}
	line, err := f.Next()
	return appendLine(text, line), err
}

// SwitchSecret is an [Edit] that swaps the newest secret with the first one, which is the one that nodes use.
func SwitchSecret(f *File, text string) (string, error) {
	first, newest := &f.secrets[0], f.newest()
	for _, s := range f.secrets {
		// Of two secrets with the same generation, the later line counts as newer. Each call would swap them again.
		if s.generation == newest.generation && s.seed != newest.seed {
			return "", errors.New("conflict: two secrets are equally new: delete the line of the one that nobody uses")
		}
	}

	return strings.NewReplacer(first.encoded(), newest.encoded(), newest.encoded(), first.encoded()).Replace(text), nil
}

// FinishRotation is an [Edit] that deletes all secrets but the newest, which must be in use.
func FinishRotation(f *File, text string) (string, error) {
	if f.newest() != &f.secrets[0] {
		return "", errors.New("conflict: the old secret is still in use: run revokd secret rotate switch first, " +
			"and copy the file to every node")
	}

	kept := slices.DeleteFunc(slices.Collect(strings.Lines(text)), func(line string) bool {
		line, _, _ = strings.Cut(line, "#")
		return slices.ContainsFunc(f.secrets[1:], func(old secret) bool {
			return strings.Contains(line, old.encoded())
		})
	})
	return strings.Join(kept, ""), nil
}

// encoded returns the secret as it is written in the file, without the newline.
func (s *secret) encoded() string { return strings.TrimSpace(s.line()) }

// appendLine appends line to text, even if text does not end in a newline.
func appendLine(text, line string) string { return strings.TrimSuffix(text, "\n") + "\n" + line }

package textfile

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"strings"
)

// Value trims the white space and the quotes that env files and manifests leave around a setting.
func Value(s string) string {
	s = strings.TrimSpace(s)
	if n := len(s); n >= 2 && (s[0] == '"' || s[0] == '\'') && s[n-1] == s[0] {
		s = strings.TrimSpace(s[1 : n-1])
	}
	return s
}

// Path resolves the file name in a setting. A relative name is relative to dir. A leading ~ is expanded to the home
// directory, because a shell does not do that in files, in variables or after "=". If a file exists under the literal
// name, that file is used.
func Path(dir, name string) (string, error) {
	if _, err := os.Lstat(Join(dir, name)); err != nil {
		name = Value(name)
	}
	plain := Join(dir, name)
	if !strings.HasPrefix(name, "~") {
		return plain, nil
	}
	if _, err := os.Lstat(plain); err == nil {
		return plain, nil
	}

	// Expand ~ or ~user.
	tildePrefix, rest, _ := strings.Cut(filepath.ToSlash(name), "/")
	home, err := os.UserHomeDir()
	if tildePrefix != "~" {
		var u *user.User
		u, err = user.Lookup(tildePrefix[1:])
		if err == nil {
			home = u.HomeDir
		}
	}
	// A name such as ~xyz, without a slash and for an unknown user, stays literal, as in a shell. It may be a secret
	// that was passed in place of a file name, and the error below would print it.
	if err != nil && tildePrefix == name && name != "~" {
		return plain, nil
	}
	if err != nil {
		return "", fmt.Errorf("malformed: whose home directory %s is, is not known: write the whole path", tildePrefix)
	}
	return Join(home, filepath.Join(".", filepath.FromSlash(rest))), nil
}

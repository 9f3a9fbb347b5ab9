package app

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/textfile"
)

var yearsPattern = regexp.MustCompile(`^p?(\d{1,2})\s*y(?:ears?|rs?)?$`)

// Lifetime is a token lifetime as a flag or a field of the issuers file: a duration, years, or "unlimited".
type Lifetime time.Duration

// Set parses a lifetime.
func (l *Lifetime) Set(s string) error {
	word := strings.ToLower(strings.Trim(s, " \t\r\n\"'"))
	d, err := textfile.Duration(s)
	if m := yearsPattern.FindStringSubmatch(word); m != nil {
		n, _ := strconv.Atoi(m[1]) // cannot fail: the pattern matches only one or two digits
		d, err = time.Duration(n)*revocation.Year, nil
	}

	switch {
	case word == "unlimited":
		d = revocation.Unlimited
	case err != nil || d >= revocation.Unlimited:
		return errors.New("want a duration such as 90s, 15m, 12h or 30d, years up to 49y, or unlimited")
	}
	*l = Lifetime(d)
	return nil
}

func (l *Lifetime) String() string {
	if *l == 0 {
		return ""
	}
	return revocation.FormatLifetime(time.Duration(*l))
}

// Type returns the placeholder for the value in --help.
func (*Lifetime) Type() string { return "duration" }

// UnmarshalJSON parses a lifetime in a JSON string.
func (l *Lifetime) UnmarshalJSON(b []byte) error {
	err := (*jsonDuration)(l).UnmarshalJSON(b)
	if err == nil || b[0] != '"' {
		return err
	}
	if other := l.Set(string(b)); other != nil {
		return fmt.Errorf(`%w; a lifetime may also be up to "49y", or "unlimited"`, err)
	}
	return nil
}

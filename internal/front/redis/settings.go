package redis

import (
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/denylist"
)

// Settings are the operator's options. The zero value has the defaults. [Settings.Flags] explains the fields.
type Settings struct {
	Addr  string
	Keys  []string
	Value string
}

// Flags declares the flags that fill the settings.
func (s *Settings) Flags(f *pflag.FlagSet) {
	f.StringVar(&s.Addr, "redis-addr", "", "address for clients of Redis, such as 127.0.0.1:7952; the rules are those "+
		"of --api-addr (default: none)")
	f.StringArrayVar(&s.Keys, "redis-key", nil,
		"layout of the keys that name a revoked token, such as app:{jti}; of a user's cutoff, such as out:{user}; or "+
			"of a set, such as tokens{set}. May be repeated. Usual ones, such as blacklist:{jti}, are known. If a "+
			"layout has the id in the wrong place, Go services and gateways miss the revocation")
	f.StringVar(&s.Value, "redis-value", "",
		"value that clients of Redis get for a token that was revoked in another way than by its key, unless other "+
			"keys have a word such as true. With a wrong value, applications that compare or parse it accept the "+
			"token (default 1)")
}

// Validate reports malformed or conflicting settings, with an error that names the offending flag.
func (s Settings) Validate() error {
	switch _, err := denylist.NewKeys(s.Keys...); {
	case (len(s.Keys) > 0 || s.Value != "") && s.Addr == "":
		return errors.New("--redis-key, --redis-value: conflict: they are for clients of --redis-addr, " +
			"which is missing")
	case denylist.SaysActive([]byte(s.Value)):
		return errors.New("--redis-value: malformed: this value says that a token is not revoked, " +
			"so applications would accept revoked tokens")
	case err != nil:
		return fmt.Errorf("--redis-key: %w", err)
	}
	return nil
}

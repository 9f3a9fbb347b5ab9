package client

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/revokd/revokd/internal/testkit/rig"
)

type (
	accountID uint32
	userName  string
)

// String must be ignored: a token has the number.
func (accountID) String() string { return "not what a token has" }

// An id of any integer or string type revokes the tokens that have it as a JSON number or as a string, and no others.
func TestIDsOfAnyTypeMatchNumbersAndStrings(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(0)) // so that tokens and blocks need no iss
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		for _, test := range []struct {
			value any
			who   Who
			want  string // the id as it appears in a token
		}{
			{int8(-8), User(int8(-8)), "-8"},
			{int32(32), User(int32(32)), "32"},
			{uint(7), User(uint(7)), "7"},
			{accountID(42), User(accountID(42)), "42"},
			{uint64(math.MaxInt64), User(uint64(math.MaxInt64)), "9223372036854775807"},
			{uint64(math.MaxUint64), User(uint64(math.MaxUint64)), "18446744073709551615"},
			{userName("77"), User(userName("77")), "77"},
		} {
			if test.who != (Who{User: test.want}) {
				t.Errorf("User(%T) = %+v, want the user %s", test.value, test.who, test.want)
			}

			// Block the id both as a user and as the value of another claim.
			if _, err := c.BlockWho(t.Context(), test.who); err != nil {
				t.Fatalf("BlockWho: %v", err)
			}
			if _, err := c.Block(t.Context(), Match{"team": test.value}); err != nil {
				t.Fatalf("Block: %v", err)
			}
			for _, form := range []string{`"sub":%s`, `"sub":%q`, `"sub":"a","team":%s`, `"sub":"a","team":%q`} {
				if err := c.Allow(rig.ClaimsWith(t, fmt.Sprintf(form, test.want))); !errors.Is(err, ErrRevoked) {
					t.Errorf("Allow(token with %s) after blocking a %T = %v, want ErrRevoked", form, test.value, err)
				}
			}

			// Rows accepts the type too.
			if _, err := (Match{"team": test.value}).claims(); err != nil {
				t.Errorf("Match.claims with a %T = %v, want success", test.value, err)
			}
		}

		if err := c.Allow(rig.ClaimsWith(t, `"sub":43,"team":43`)); err != nil {
			t.Errorf("Allow(token with another id) = %v, want nil", err)
		}
	})
}

// A claim value that is neither an integer nor a string gives ErrConfig.
func TestIDsOfOtherTypesAreRefused(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(0))
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		for _, value := range []any{nil, 1.5, []byte("a"), new(1)} {
			if _, err := c.Block(t.Context(), Match{"team": value}); !errors.Is(err, ErrConfig) {
				t.Errorf("Block with a value of type %T = %v, want ErrConfig", value, err)
			}
		}
	})
}

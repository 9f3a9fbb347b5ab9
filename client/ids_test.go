package client

import (
	"errors"
	"fmt"
	"math"
	"testing"
)

type (
	accountID uint32
	userName  string
)

func (accountID) String() string { return "not what a token has" }

// An id of any integer type revokes the tokens that have it as a number or as a string, and no others.
func TestIDsOfAnyType(t *testing.T) {
	t.Parallel()
	s := newServerWith(t, "127.0.0.1:0", oneIssuerConfig(0))
	c := openReady(t, Config{Addrs: []string{s.addr}})
	for _, test := range []struct {
		value any
		who   Who
		want  string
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
			t.Errorf("User(%T) is %+v, want %s", test.value, test.who, test.want)
		}
		if _, err := c.BlockWho(t.Context(), test.who); err != nil {
			t.Fatalf("BlockWho: %v", err)
		}
		if _, err := c.Block(t.Context(), Match{"team": test.value}); err != nil {
			t.Fatalf("Block: %v", err)
		}
		for _, form := range []string{`"sub":%s`, `"sub":%q`, `"sub":"a","team":%s`, `"sub":"a","team":%q`} {
			if err := c.Allow(claimsWith(t, fmt.Sprintf(form, test.want))); !errors.Is(err, ErrRevoked) {
				t.Errorf("%T as %s: %v", test.value, form, err)
			}
		}
		if _, err := (Match{"team": test.value}).claims(); err != nil {
			t.Errorf("%T in a row: %v", test.value, err)
		}
	}
	if err := c.Allow(claimsWith(t, `"sub":43,"team":43`)); err != nil {
		t.Errorf("another id: %v", err)
	}
	for _, value := range []any{nil, 1.5, []byte("a"), new(1)} {
		if _, err := c.Block(t.Context(), Match{"team": value}); !errors.Is(err, ErrConfig) {
			t.Errorf("%T: %v", value, err)
		}
	}
}

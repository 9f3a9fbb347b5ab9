package token

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

// A caller that cannot wait has a new key fetched in the background.
// The issuer does not fail, and fetches stay limited.
func TestNewKeyWithoutWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(moody)
		m.keys.Store(new(keySet(ed)))
		v := runningWith(t, m, Issuer{Name: iss, JWKSURL: iss + "/keys"})
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		m.keys.Store(new(keySet(ed, rs)))
		fresh, before := rs.sign(rs.header(), payload("")), m.asked.Load()
		if _, err := v.Verify(ended, fresh, now.UnixMilli()); err != nil && !errors.Is(err, ErrKeysUnavailable) {
			t.Fatalf("before the fetch: %v", err)
		}
		synctest.Wait()
		if _, err := v.Verify(ended, fresh, now.UnixMilli()); err != nil {
			t.Fatalf("after the fetch: %v", err)
		}
		madeUp := ed.sign(`{"alg":"EdDSA","kid":"made-up"}`, payload(""))
		for range 50 {
			_, err := v.Verify(ended, madeUp, now.UnixMilli())
			if err == nil || v.issuers.Load().first.failing() {
				t.Fatalf("a made-up key passes, or makes the issuer fail: %v", err)
			}
			synctest.Wait()
		}
		if n := m.asked.Load() - before; n > 3 {
			t.Errorf("%d fetches", n)
		}
	})
}

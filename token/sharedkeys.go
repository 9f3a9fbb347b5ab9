package token

import "github.com/revokd/revokd/internal/shared/sharedkeys"

func init() {
	sharedkeys.Signed = func(v any, raw string) bool { return v.(*Verifier).signedWithSharedKey(raw) }
}

// signedWithSharedKey implements [sharedkeys.Signed]. It is cheap unless the verifier has such keys.
func (v *Verifier) signedWithSharedKey(raw string) bool {
	i := v.issuers.Load().byName[""]
	if i == nil || i.sharedKeys.Load() == nil || len(*i.sharedKeys.Load()) == 0 {
		return false
	}

	p, err := parse(raw)
	if err == nil {
		_, err = p.findSigningKey(*i.sharedKeys.Load())
	}
	return err == nil
}

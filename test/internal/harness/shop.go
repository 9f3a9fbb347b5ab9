//go:build unix

package harness

import (
	"crypto/rand"
	"fmt"
	"time"
)

const ShopSecret = "the secret with which the shop signs its tokens"

func ShopToken() string {
	now := time.Now()
	return SignHS256(ShopSecret, fmt.Sprintf(`{"jti":%q,"sub":"ann","iat":%d,"exp":%d}`,
		rand.Text(), now.Unix(), now.Add(time.Hour).Unix()))
}

//go:build long

package browser_test

import (
	"crypto/rand"
	"math"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// picturesAtWork makes the pictures that need traffic. It takes minutes, so that the graphs have data.
func (c *cluster) picturesAtWork(b *browser) {
	n1 := c.nodes[0]
	good, bad := c.login(customers, "erin", "phone"), c.login(customers, "frank", "phone")
	c.revoke(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: bad}})

	began := time.Now()
	for time.Since(began) < 3*time.Minute {
		for range int(30 + 15*math.Sin(time.Since(began).Seconds()/20)) {
			c.verdict(0, good)
		}
		c.verdict(0, bad)
		token := c.login(customers, rand.Text(), rand.Text())
		m := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: token}}
		if _, err := n1.api.Revoke(c.Context(), connect.NewRequest(m)); err != nil {
			c.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond) // paces the traffic
	}

	b.size(1040, 800)
	b.dark(true)
	b.open(n1.proc.URL + "/console/live")
	b.shot("live")
	b.dark(false)
	b.open(n1.proc.URL + "/console/cluster")
	b.says("Nothing is wrong")
	b.shot("../../console") // the README's
}

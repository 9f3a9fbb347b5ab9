// Command starter is a service that fails open and serves from the moment when Open returns. Until its replica is ready
// it checks revoked and good tokens, and revokes further ones. Then it prints what it has seen, as JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/revocation"
)

var (
	issuer  = flag.String("issuer", "", "the issuer of the tokens")
	revoked = flag.Int("revoked", 1, "how many token ids the nodes have revoked")
	filter  = flag.Bool("filter", false, "use Filter mode")
	rate    = flag.Int("rate", 0, "bytes a second that each connection passes; 0: no limit")
)

type outcome struct {
	Checks, Accepted, Refused int // Accepted counts revoked tokens, and Refused good ones
	Writes, Failed            int
	First, Ready              time.Duration // from the call of Open
	Bytes                     uint64
	Records                   int
	Dials, Sessions           int
	Errors                    []string
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 16<<10)])
	time.Sleep(time.Duration(n) * time.Second / time.Duration(*rate))
	return n, err
}

var dials atomic.Int64

func dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dials.Add(1)
	conn, err := (&net.Dialer{Timeout: 3 * time.Second}).DialContext(ctx, network, addr)
	if err != nil || *rate == 0 {
		return conn, err
	}
	return slowConn{conn}, nil
}

func id(i int) string { return fmt.Sprintf("abcdef00-0000-4000-8000-%012d", i) }

func token(jti string) *revocation.Claims {
	const format = `{"iss":%q,"sub":"ann","jti":%q,"iat":%d,"exp":%d}`
	now := time.Now().Unix()
	claims, err := revocation.ParseClaims(fmt.Appendf(nil, format, *issuer, jti, now-600, now+600))
	if err != nil {
		log.Fatal(err)
	}
	return claims
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	cfg := client.Config{Addrs: flag.Args(), OnUnknown: client.Allow(), Dial: dial}
	if *filter {
		cfg.Mode = client.Filter
	}

	began := time.Now()
	c, err := client.Open(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}

	var o outcome
	for ready := false; !ready; time.Sleep(50 * time.Millisecond) { // paces the requests
		if ctx.Err() != nil {
			log.Fatalf("the replica is never ready: %+v", c.Status())
		}
		ready = c.Status().Ready
		o.check(c, id(rand.IntN(*revoked)))
		if o.First == 0 && len(o.Errors) == 0 {
			o.First = time.Since(began)
		}
		if o.Checks%20 == 1 {
			o.write(ctx, c)
		}
	}

	status := c.Status()
	o.Ready, o.Bytes, o.Records = time.Since(began), status.BytesIn, status.Records
	o.Dials, o.Sessions = int(dials.Load()), int(status.Sessions)
	if err := json.NewEncoder(os.Stdout).Encode(o); err != nil {
		log.Fatal(err)
	}
}

// check checks a token that is revoked, and a good one.
func (o *outcome) check(c *client.Client, jti string) {
	o.Checks++
	if err := c.Allow(token(jti)); !errors.Is(err, client.ErrRevoked) {
		o.Errors = append(o.Errors, fmt.Sprint("Allow(revoked) = ", err))
		if err == nil {
			o.Accepted++
		}
	}
	if err := c.Allow(token(id(*revoked + rand.IntN(1e9)))); err != nil {
		o.Errors = append(o.Errors, fmt.Sprint("Allow(good) = ", err))
		o.Refused++
	}
}

func (o *outcome) write(ctx context.Context, c *client.Client) {
	o.Writes++
	jti := id(1e11 + rand.IntN(1e11))
	if _, err := c.Revoke(ctx, client.Match{"iss": *issuer, "jti": jti}); err != nil {
		o.Errors = append(o.Errors, fmt.Sprint("Revoke = ", err))
		o.Failed++
		return
	}
	o.check(c, jti)
}

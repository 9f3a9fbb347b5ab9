package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

const (
	issuer = "https://id.example"
	secret = "a secret of the benchmark, 32 bytes or more"
	// lifetime of revocations: none expires during a run.
	lifetime = 24 * time.Hour
)

var (
	started = time.Now()
	// cutoff is when the revoked users of a filled store logged out everywhere.
	cutoff       = started.Add(-30 * time.Second)
	beforeCutoff = started.Add(-time.Minute)
)

// shapes are the claims by which a token, a session and a user are revoked. A store with n revocations of k shapes
// holds id(0) to id(n-1), and id(i) is a value of the claim shapes[i%k].
var shapes = [...]string{tokenShape: "jti", sessionShape: "sid", userShape: "sub"}

const (
	tokenShape = iota
	sessionShape
	userShape
)

// firstShapes returns the shapes of a store with so many.
func firstShapes(kinds int) []int { return []int{tokenShape, sessionShape, userShape}[:kinds] }

// id returns a distinct UUID for each number.
func id(i int) string {
	var b [16]byte
	binary.LittleEndian.PutUint64(b[:], mix(uint64(i)))
	binary.LittleEndian.PutUint64(b[8:], mix(uint64(i)+0x9e3779b97f4a7c15))
	t := hex.EncodeToString(b[:])
	return t[:8] + "-" + t[8:12] + "-" + t[12:16] + "-" + t[16:20] + "-" + t[20:]
}

// mix is the finalizer of SplitMix64, a permutation.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

var idsUsed atomic.Int64

// newID returns an id that no store was filled with.
func newID() string { return id(1<<40 + int(idsUsed.Add(1))) }

// login has the ids of an access token, in the order of shapes.
type login [len(shapes)]string

func newLogin() login { return login{newID(), newID(), newID()} }

// revokedLogin returns a login that only the i-th revocation of a store with so many shapes matches.
func revokedLogin(i, shapes int) login {
	l := newLogin()
	l[i%shapes] = id(i)
	return l
}

func (l login) payload() []byte { return l.payloadAt(beforeCutoff) }

func (l login) payloadAt(issued time.Time) []byte {
	return fmt.Appendf(nil, `{"iss":"%s","jti":"%s","sid":"%s","sub":"%s","client_id":"web","tenant_id":"acme",`+
		`"scope":"openid profile orders","iat":%d,"exp":%d}`,
		issuer, l[0], l[1], l[2], issued.Unix(), started.Unix()+3600)
}

// token has about 450 bytes.
func (l login) token() string { return sign(l.payload()) }

func newToken() string { return newLogin().token() }

func sign(payload []byte) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256","typ":"JWT"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

// verified has the claims that an application with Redis reads from a token.
type verified struct {
	jwt.RegisteredClaims
	Session    string `json:"sid"`
	Generation int    `json:"gen"`
	AuthTime   int64  `json:"auth_time"`
}

var parser = jwt.NewParser(jwt.WithValidMethods([]string{"HS256"}))

func verify(token string) (*verified, error) {
	claims := new(verified)
	_, err := parser.ParseWithClaims(token, claims, func(*jwt.Token) (any, error) { return []byte(secret), nil })
	return claims, err
}

func (v *verified) probe() *probe {
	return &probe{ids: login{v.ID, v.Session, v.Subject}, iat: uint32(v.IssuedAt.Unix())}
}

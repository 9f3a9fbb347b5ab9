package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// The rows of the scenario, by which its goals find them.
const (
	emptyHandler = "an empty handler of net/http"
	gatewaySeen  = "revokd, a token seen before"
	nginxAlone   = "nginx alone"
	nginxChecks  = "nginx, asking revokd"
	nginxLua     = "nginx, asking Redis by Lua"
	ownService   = "an application that verifies ES256 and asks Redis"
	redisPy      = "Redis GET, redis-py"
)

// shopIssuer is not that of the development node, which has other keys.
const shopIssuer = "https://id.example"

// signers make the tokens of the scenario.
type signers struct {
	ec     *ecdsa.PrivateKey
	secret []byte
}

// newSigners makes keys, and a file of issuers with them.
func newSigners(dir string) (*signers, error) {
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	s := &signers{k, []byte("0123456789abcdef0123456789abcdef")}
	part := base64.RawURLEncoding.EncodeToString
	point, err := k.PublicKey.Bytes() // 4, x, y
	if err != nil {
		return nil, err
	}
	keys := fmt.Sprintf(`{"keys":[{"kty":"EC","crv":"P-256","kid":"ec","x":%q,"y":%q},{"kty":"oct","kid":"hs","k":%q}]}`, part(point[1:33]), part(point[33:]), part(s.secret))
	issuers, err := json.Marshal(map[string]any{"issuers": []any{map[string]any{"issuer": shopIssuer, "keys_file": "keys.json", "algorithms": []string{"ES256", "HS256"}}}})
	if err != nil {
		return nil, err
	}
	return s, errors.Join(os.WriteFile(filepath.Join(dir, "keys.json"), []byte(keys), 0o644), os.WriteFile(filepath.Join(dir, "issuers.json"), issuers, 0o644))
}

// requests are those of many users, with a token each.
func (s *signers) requests(path, alg string, n int) ([][]byte, error) {
	method, kid, k := jwt.SigningMethod(jwt.SigningMethodES256), "ec", any(s.ec)
	if alg == "HS256" {
		method, kid, k = jwt.SigningMethodHS256, "hs", s.secret
	}
	now := time.Now()
	list := make([][]byte, n)
	for i := range list {
		t := jwt.NewWithClaims(method, jwt.MapClaims{"iss": shopIssuer, "sub": fmt.Sprint("user-", i), "jti": key(i), "iat": now.Unix(), "exp": now.Add(3 * time.Hour).Unix(), "client_id": "web", "scope": "openid profile"})
		t.Header["kid"] = kid
		raw, err := t.SignedString(k)
		if err != nil {
			return nil, err
		}
		list[i] = fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: shop.example\r\nUser-Agent: bench\r\nAccept: */*\r\nAuthorization: Bearer %s\r\n\r\n", path, raw)
	}
	return list, nil
}

// asked is a server that is sent requests as they are, by a client that costs next to nothing.
type asked struct {
	name     string
	addr     string
	requests [][]byte
	pids     []int
	conns    []net.Conn
	answers  []*bufio.Reader
	next     atomic.Int64 // request, over all rounds: what comes again has been forgotten
}

// open connects so many workers.
func (a *asked) open(workers int) error {
	for range workers {
		c, err := net.Dial("tcp", a.addr)
		if err != nil {
			return err
		}
		a.conns, a.answers = append(a.conns, c), append(a.answers, bufio.NewReader(c))
	}
	return nil
}

func (a *asked) close() {
	for _, c := range a.conns {
		_ = c.Close()
	}
	a.conns, a.answers = nil, nil
}

// call asks the next question and reads the answer to its end.
func (a *asked) call(worker, _ int) error {
	if _, err := a.conns[worker].Write(a.requests[int(a.next.Add(1))%len(a.requests)]); err != nil {
		return err
	}
	r, length := a.answers[worker], 0
	for n := 0; ; n++ {
		line, err := r.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case n == 0 && !bytes.Contains(line, []byte(" 200 ")):
			return fmt.Errorf("%s", bytes.TrimSpace(line))
		case bytes.HasPrefix(line, []byte("Content-Length: ")):
			if length, err = strconv.Atoi(string(bytes.TrimSpace(line[16:]))); err != nil {
				return err
			}
		case len(line) == 2:
			_, err := r.Discard(length)
			return err
		}
	}
}

// nginxConfig has three servers in front of an empty one: alone, asking revokd, and asking Redis by Lua, without verifying the token.
const nginxConfig = `load_module /usr/lib/nginx/modules/ndk_http_module.so;
load_module /usr/lib/nginx/modules/ngx_http_lua_module.so;
worker_processes 1; daemon off; error_log stderr; pid DIR/pid;
events { worker_connections 8192; }
http {
  access_log off; keepalive_requests 1000000; lua_package_path "/usr/share/lua/5.1/?.lua;;";
  client_body_temp_path DIR/t1; proxy_temp_path DIR/t2; fastcgi_temp_path DIR/t3; uwsgi_temp_path DIR/t4; scgi_temp_path DIR/t5;
  upstream app { server EMPTY; keepalive 64; keepalive_requests 1000000; }
  upstream revokd { server REVOKD; keepalive 64; keepalive_requests 1000000; }
  proxy_http_version 1.1; proxy_set_header Connection "";
  server { listen 127.0.0.1:PORT1; location / { proxy_pass http://app; } }
  server {
    listen 127.0.0.1:PORT2;
    location / { auth_request /_revokd; proxy_pass http://app; }
    location = /_revokd {
      internal; proxy_pass http://revokd/gateway/check; proxy_pass_request_body off; proxy_pass_request_headers off;
      proxy_set_header Content-Length ""; proxy_set_header Authorization $http_authorization; proxy_http_version 1.1; proxy_set_header Connection "";
    }
  }
  server {
    listen 127.0.0.1:PORT3;
    location / {
      access_by_lua_block {
        local redis = require "nginx.redis"
        local red = redis:new()
        red:connect("REDISHOST", REDISPORT)
        local payload = ngx.var.http_authorization:match("%.([^.]+)%.")
        payload = ngx.decode_base64(payload:gsub("-", "+"):gsub("_", "/") .. ("="):rep(-#payload % 4))
        local found = red:exists("blacklist:" .. payload:match('"jti":"([^"]+)"'))
        red:set_keepalive(60000, 64)
        if found ~= 0 then return ngx.exit(401) end
      }
      proxy_pass http://app;
    }
  }
}
`

func startNginx(ctx context.Context, dir, empty, revokd, redis string) (s *server, addrs [3]string, err error) {
	host, port, _ := strings.Cut(redis, ":")
	changes := []string{"DIR", dir, "EMPTY", empty, "REVOKD", revokd, "REDISHOST", host, "REDISPORT", port}
	for i := range addrs {
		port, err := freePort()
		if err != nil {
			return nil, addrs, err
		}
		addrs[i] = fmt.Sprint("127.0.0.1:", port)
		changes = append(changes, fmt.Sprint("PORT", i+1), strconv.Itoa(port))
	}
	file := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(file, []byte(strings.NewReplacer(changes...).Replace(nginxConfig)), 0o644); err != nil {
		return nil, addrs, err
	}
	s, err = launch(ctx, "nginx", dir, addrs[0], nil, dials("tcp", addrs[0]), "nginx", "-e", "stderr", "-p", dir, "-c", file)
	return s, addrs, err
}

// redisPyProgram prints the microseconds of GETs, one after the other.
const redisPyProgram = `import sys, time, redis
r = redis.Redis(host="127.0.0.1", port=int(sys.argv[1])); end = time.perf_counter() + float(sys.argv[2]); took = []
while True:
    began = time.perf_counter(); r.get("blacklist:none"); now = time.perf_counter(); took.append(now - began)
    if now > end: break
took.sort(); print(took[len(took) // 2] * 1e6, took[len(took) * 99 // 100] * 1e6)
`

func askRedisPy(ctx context.Context, redis string, d time.Duration) (p50, p99 float64, err error) {
	_, port, _ := strings.Cut(redis, ":")
	out, err := exec.CommandContext(ctx, "/usr/bin/python3", "-c", redisPyProgram, port, fmt.Sprint(d.Seconds())).Output()
	if err == nil {
		_, err = fmt.Sscan(string(out), &p50, &p99)
	}
	return p50, p99, err
}

func runGateway(ctx context.Context, r *Result, o options) error {
	rounds, slot, users := 7, 200*time.Millisecond, 50_000
	if o.quick {
		rounds, slot, users = 1, 100*time.Millisecond, 2000
	}
	if o.front {
		users = 1
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	keys, err := newSigners(dir)
	if err != nil {
		return err
	}
	agents, err := newCluster(ctx, o.program, dir, 1, nil, "--issuers", filepath.Join(dir, "issuers.json"))
	if err != nil {
		return err
	}
	defer agents.stop()
	redis, err := startRedis(ctx, dir, nil)
	if err != nil {
		return err
	}
	defer redis.stop()
	var handlers []*server
	defer func() { stopAll(handlers) }()
	for _, kind := range []string{"empty", "app"} {
		s, err := startHandler(ctx, dir, kind, redis.addr)
		if err != nil {
			return err
		}
		handlers = append(handlers, s)
	}
	empty, revokd := handlers[0], "127.0.0.1:"+agents.nodes[0].port
	nginx, proxied, err := startNginx(ctx, dir, empty.addr, revokd, redis.addr)
	if err != nil {
		return fmt.Errorf("nginx: %w", err)
	}
	defer nginx.stop()

	es, err1 := keys.requests("/gateway/check", "ES256", users)
	hs, err2 := keys.requests("/gateway/check", "HS256", users)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	node, one := agents.pids(), es[:1]
	list := []*asked{
		{name: emptyHandler, addr: empty.addr, requests: one, pids: []int{empty.pid()}},
		{name: gatewaySeen, addr: revokd, requests: one, pids: node},
		{name: "revokd, many tokens, HS256", addr: revokd, requests: hs, pids: node},
		{name: "revokd, many tokens, ES256", addr: revokd, requests: es, pids: node},
		{name: nginxAlone, addr: proxied[0], requests: one},
		{name: nginxChecks, addr: proxied[1], requests: one},
		{name: nginxLua, addr: proxied[2], requests: one},
		{name: ownService, addr: handlers[1].addr, requests: one},
	}
	connections := []int{1, 64, 1000}
	if o.front {
		connections = []int{64}
		list = slices.DeleteFunc(list, func(a *asked) bool { return a.name != nginxChecks && a.name != nginxLua })
	}
	return askGateways(ctx, r, list, connections, redis.addr, rounds, slot)
}

func askGateways(
	ctx context.Context, r *Result, list []*asked, connections []int, redis string, rounds int, slot time.Duration,
) error {
	r.note("All processes share all cores, the callers too. CPU is that of the server's process for each request. njs has no client for Redis in Debian's packages; nginx asks it by Lua, and does not verify the token.")
	for round := range rounds + 1 {
		progress("round %d of %d", round, rounds)
		for _, workers := range connections {
			id := fmt.Sprintf("gateway/%d", workers)
			r.table(Table{ID: id, Title: fmt.Sprintf("%d connections, as fast as they are answered", workers), Reference: emptyHandler, Ratio: "requests", Higher: true})
			for i, a := range list {
				if workers == 1000 && i > 1 { // the others are slower by what they do
					break
				}
				if err := ctx.Err(); err != nil {
					return err
				}
				if err := a.open(workers); err != nil {
					return err
				}
				used := cpuTime(a.pids...)
				m := closedLoop(slot, workers, a.call)
				used = cpuTime(a.pids...) - used
				a.close()
				if m.failed > 0 {
					r.fail(fmt.Sprintf("%s, %d connections, %d requests", a.name, workers, m.failed), m.err)
					continue
				}
				if round == 0 { // it warms up
					continue
				}
				r.quantiles(id, a.name, "us", m.latency, nil)
				r.add(id, a.name, "requests", "/s", m.reached, nil)
				if len(a.pids) > 0 {
					r.add(id, a.name, "CPU", "us", float64(used.Microseconds())/float64(m.latency.TotalCount()), nil)
				}
			}
			if workers > 1 {
				continue
			}
			p50, p99, err := askRedisPy(ctx, redis, slot)
			switch {
			case err != nil:
				r.absent("redis-py", err)
			case round > 0:
				r.add(id, redisPy, "p50", "us", p50, nil)
				r.add(id, redisPy, "p99", "us", p99, nil)
				alone, checked := find([]*Result{r}, id, nginxAlone, "p50"), find([]*Result{r}, id, nginxChecks, "p50")
				if alone != nil && checked != nil {
					r.add(id, addedByCheck, "p50", "us", checked.Samples[len(checked.Samples)-1]-alone.Samples[len(alone.Samples)-1], nil)
				}
			}
		}
	}
	return nil
}

// addedByCheck is the row of what a question to revokd adds to a request through nginx.
const addedByCheck = "what the check adds to nginx"

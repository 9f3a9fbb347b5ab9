package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const gatewayTable = "Requests through nginx, 64 connections"

// nginxConfig has an empty application, and two proxies for it. One asks revokd. The other asks Redis from Lua, and
// does not verify the token.
const nginxConfig = `load_module /usr/lib/nginx/modules/ndk_http_module.so;
load_module /usr/lib/nginx/modules/ngx_http_lua_module.so;
daemon off; master_process off; error_log stderr; pid pid;
events { worker_connections 4096; }
http {
  access_log off; keepalive_requests 1000000; lua_package_path "/usr/share/lua/5.1/?.lua;;";
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
  upstream app { server ${app}; keepalive 64; keepalive_requests 1000000; }
  upstream revokd { server ${node}; keepalive 64; keepalive_requests 1000000; }
  proxy_http_version 1.1; proxy_set_header Connection "";
  server { listen ${app}; return 200 ok; }
  server {
    listen ${withRevokd};
    location / { auth_request /_revokd; proxy_pass http://app; }
    location = /_revokd {
      internal; proxy_pass http://revokd/gateway/check; proxy_pass_request_body off; proxy_pass_request_headers off;
      proxy_set_header Content-Length ""; proxy_set_header Connection "";
      proxy_set_header Authorization $http_authorization;
    }
  }
  server {
    listen ${withRedis};
    location / {
      access_by_lua_block {
        local redis = require("nginx.redis"):new()
        assert(redis:connect("127.0.0.1", ${redisPort}))
        local payload = ngx.var.http_authorization:match("%.([^.]+)%.")
        payload = ngx.decode_base64(payload:gsub("-", "+"):gsub("_", "/") .. ("="):rep(-#payload % 4))
        local found = redis:exists(payload:match('"jti":"([^"]+)"'))
        redis:set_keepalive(60000, 64)
        if found ~= 0 then return ngx.exit(401) end
      }
      proxy_pass http://app;
    }
  }
}
`

func measureGateway(ctx context.Context, r *rig) error {
	n, redis, err := r.startDenylists(ctx)
	if err != nil {
		return err
	}

	// One nginx serves the application and both gateways in front of it.
	addrs, err := freeAddrs(3)
	if err != nil {
		return err
	}
	config := strings.NewReplacer("${withRevokd}", addrs[0], "${withRedis}", addrs[1], "${app}", addrs[2],
		"${node}", n.addr, "${redisPort}", portOf(redis.addr)).Replace(nginxConfig)
	file := filepath.Join(r.dir, "nginx.conf")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		return err
	}
	nginx := []string{"nginx", "-e", "stderr", "-p", r.dir, "-c", file}
	if _, err := r.launch(ctx, r.dir, listening(addrs...), nginx...); err != nil {
		return err
	}

	var list []contender
	for i, name := range []string{revokdName, redisName} {
		t, err := r.newTraffic(addrs[i], manyCallers, r.scaled(1000))
		if err == nil {
			err = t.showAll()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		list = append(list, contender{name, closedLoop(manyCallers, t.request)})
	}
	return r.takeTurns(ctx, gatewayTable, 7, 200*time.Millisecond, list...)
}

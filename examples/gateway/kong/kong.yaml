# Kong asks revokd about each request by a script, as its open-source version has no plugin for that. It needs
# untrusted_lua_sandbox_requires = resty.http in kong.conf, and a proxy_access_log whose format has no query.
# Written from Kong's source and documentation, and not run with Kong.
_format_version: "3.0"
services:
  # Identity providers report logouts here. Their messages are signed, and are no access tokens.
  - name: revokd
    url: http://127.0.0.1:7950
    routes:
      - name: provider
        strip_path: false
        paths: ["~/(logout/(backchannel|webhook|keycloak/k_[a-z_]+)|global-token-revocation|ssf/push)$"]
  - name: shop
    url: http://127.0.0.1:8000
    routes:
      # These need no token, so a dead one must not be in the way.
      - {name: free, strip_path: false, paths: ["~/(login|logout)$"]}
      - name: shop
        paths: [/]
        plugins:
          - name: pre-function
            config:
              access:
                - |
                  local http = require "resty.http"
                  local open = false -- true: requests pass during an outage
                  local asked = {
                    "Accept", "Authorization", "Cookie", "Origin", "Revokd-After", "Sec-Fetch-Mode", "Sec-WebSocket-Protocol",
                  }
                  local told = {
                    "WWW-Authenticate", "Set-Cookie", "Access-Control-Allow-Origin", "Access-Control-Allow-Credentials",
                    "Access-Control-Expose-Headers",
                  }
                  return function()
                    local uri = ngx.var.request_uri
                    local headers = {
                      ["X-Forwarded-Uri"] = uri, ["X-Forwarded-Host"] = ngx.var.host,
                      ["X-Forwarded-Method"] = ngx.var.request_method,
                    }
                    local received, truncated = ngx.req.get_headers()
                    if truncated then return kong.response.exit(431) end -- it reads only 100 headers
                    for _, name in ipairs(asked) do
                      headers[name], received[name:lower()] = received[name:lower()], nil
                    end
                    -- These have the page's URL, which may be a mail link that is used up.
                    for _, name in ipairs {
                      "referer", "ping-from", "hx-current-url", "turbo-referrer", "next-url", "next-router-state-tree",
                    } do received[name] = nil end
                    -- Any header may have a token. They go in one, so that Content-Length does not apply here.
                    local others = {}
                    for _, v in pairs(received) do others[#others + 1] = type(v) == "table" and table.concat(v, ";") or v end
                    headers["X-Other-Headers"] = table.concat(others, ";")
                    -- An expired token may ask for a new one. A revoked one may not.
                    local mode = uri == "/refresh" and "renew" or open and "open" or "check"
                    local c = http.new()
                    c:set_timeout(1000)
                    local res, err = c:request_uri("http://127.0.0.1:7950/gateway/" .. mode, { headers = headers })
                    local outage = err == "connection refused" or err == "timeout"
                    if res and res.status == 200 or mode == "open" and outage then return end
                    local answer = { ["Access-Control-Allow-Origin"] = "*" }
                    for _, name in ipairs(res and told or {}) do answer[name] = res.headers[name] or answer[name] end
                    if res and res.status == 401 then return kong.response.exit(401, nil, answer) end
                    answer["Retry-After"] = "1"
                    return kong.response.exit(503, nil, answer)
                  end

# APISIX asks revokd about each request. Take the query out of access_log_format.
# Written from APISIX's documentation, and not run.
global_rules:
  - id: headers
    plugins:
      # forward-auth sends only the headers that it lists, so all others go into one. It reads only the first 100.
      serverless-pre-function:
        phase: rewrite
        functions:
          - |
            return function(_, ctx)
              local received, truncated = ngx.req.get_headers()
              if truncated then ngx.exit(431) end
              received.authorization, received.cookie = nil, nil
              -- These have the page's URL, which may be a mail link that is used up.
              for _, name in ipairs {
                "referer", "ping-from", "hx-current-url", "turbo-referrer", "next-url", "next-router-state-tree",
              } do received[name] = nil end
              local others = {}
              for _, v in pairs(received) do others[#others + 1] = type(v) == "table" and table.concat(v, ";") or v end
              require("apisix.core").request.set_header(ctx, "X-Other-Headers", table.concat(others, ";"))
            end
      # The application gets the path that was matched, and so never /orders/../login.
      proxy-rewrite: {}
routes:
  - uri: /*
    upstream: &shop {type: roundrobin, nodes: {"127.0.0.1:8000": 1}}
    plugins:
      forward-auth:
        # During an outage, requests pass with /gateway/open and allow_degradation.
        uri: http://127.0.0.1:7950/gateway/check
        request_headers: &asked
          [Accept, Authorization, Cookie, Origin, Revokd-After, Sec-Fetch-Mode, Sec-WebSocket-Protocol, X-Other-Headers]
        client_headers: &told
          - WWW-Authenticate
          - Retry-After
          - Set-Cookie
          - Access-Control-Allow-Origin
          - Access-Control-Allow-Credentials
          - Access-Control-Expose-Headers
        timeout: 1000
        status_on_error: 503
  # An expired token may ask for a new one. A revoked one may not.
  - uri: /refresh
    upstream: *shop
    plugins:
      forward-auth:
        uri: http://127.0.0.1:7950/gateway/renew
        request_headers: *asked
        client_headers: *told
        timeout: 1000
        status_on_error: 503
  # These need no token, so a dead one must not be in the way.
  - uris: [/login, /logout]
    upstream: *shop
  # Identity providers report logouts here. Their messages are signed, and are no access tokens.
  - uris:
      - /logout/backchannel
      - /logout/webhook
      - /logout/keycloak/k_logout
      - /logout/keycloak/k_push_not_before
      - /global-token-revocation
      - /ssf/push
    upstream: {type: roundrobin, nodes: {"127.0.0.1:7950": 1}}
#END

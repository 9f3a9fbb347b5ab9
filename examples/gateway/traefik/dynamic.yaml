# Traefik asks revokd about each request. Tokens are verified there; the application behind it needs no change.
# While revokd is away Traefik answers 500, and has no setting that lets requests pass.
http:
  middlewares:
    revokd:
      forwardAuth: {address: "http://127.0.0.1:7950/gateway/check", authResponseHeaders: [X-User]}
    revokd-renew:
      forwardAuth: {address: "http://127.0.0.1:7950/gateway/renew", authResponseHeaders: [X-User]}
    revokd-open:
      forwardAuth: {address: "http://127.0.0.1:7950/gateway/open", authResponseHeaders: [X-User]}
    nobody:
      headers: {customRequestHeaders: {X-User: ""}}
  routers:
    shop:
      rule: PathPrefix(`/`)
      middlewares: [revokd]
      service: shop
    # These need no token, so a dead one must not be in the way.
    free:
      rule: Path(`/login`) || Path(`/logout`)
      middlewares: [nobody]
      service: shop
    # An expired token may ask for a new one. A revoked one may not.
    renewal:
      rule: Path(`/refresh`)
      middlewares: [revokd-renew]
      service: shop
    # Here requests pass while revokd runs, but has lost the other nodes.
    news:
      rule: PathPrefix(`/news/`)
      middlewares: [revokd-open]
      service: shop
    # Identity providers report logouts here. Their messages are signed, and are no access tokens.
    provider:
      rule: >-
        Path(`/logout/backchannel`) || Path(`/logout/webhook`) || Path(`/global-token-revocation`) ||
        Path(`/ssf/push`) || Path(`/logout/keycloak/k_logout`) || Path(`/logout/keycloak/k_push_not_before`)
      service: revokd
  services:
    shop:
      loadBalancer:
        servers: [{url: http://127.0.0.1:8000}]
    revokd:
      loadBalancer:
        servers: [{url: http://127.0.0.1:7950}]

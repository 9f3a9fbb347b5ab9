# Envoy asks revokd about each request by gRPC. Tokens are verified there; the application behind it needs no change.
static_resources:
  listeners:
    - address: {socket_address: {address: 0.0.0.0, port_value: 8080}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: web
                upgrade_configs: [{upgrade_type: websocket}]
                http_protocol_options: {accept_http_10: true, default_host_for_http_10: shop}
                early_header_mutation_extensions:
                  - name: nobody
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations: [{remove: x-user}]
                # A page of any origin may read that revokd is away.
                local_reply_config:
                  mappers:
                    - filter: {status_code_filter: {comparison: {value: {default_value: 503, runtime_key: away}}}}
                      headers_to_add:
                        - {header: {key: access-control-allow-origin, value: "*"}, append_action: ADD_IF_ABSENT}
                        - {header: {key: retry-after, value: "1"}, append_action: ADD_IF_ABSENT}
                route_config:
                  virtual_hosts:
                    - name: shop
                      domains: ["*"]
                      routes:
                        # These need no token, so a dead one must not be in the way.
                        - match: {safe_regex: {regex: /(login|logout)}}
                          route: {cluster: shop}
                          typed_per_filter_config: &unchecked
                            revokd:
                              "@type": &per-route type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                              disabled: true
                        # Identity providers report logouts here. Their messages are signed, and are no access tokens.
                        - match:
                            safe_regex:
                              regex: /(logout/(backchannel|webhook|keycloak/k_[a-z_]+)|global-token-revocation|ssf/push)
                          route: {cluster: revokd}
                          typed_per_filter_config: *unchecked
                        # An expired token may ask for a new one. A revoked one may not.
                        - match: {path: /refresh}
                          route: {cluster: shop}
                          typed_per_filter_config:
                            revokd: {"@type": *per-route, check_settings: {context_extensions: {revokd: renew}}}
                        # Here a token is required. So nothing passes if another filter has removed it before the check.
                        - match: {prefix: /account/}
                          route: {cluster: shop}
                          typed_per_filter_config:
                            revokd: {"@type": *per-route, check_settings: {context_extensions: {revokd: require}}}
                        - match: {prefix: /}
                          route: {cluster: shop}
                http_filters:
                  # The check comes first, because jwt_authn removes the token unless it has forward.
                  - name: revokd
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      grpc_service: {envoy_grpc: {cluster_name: revokd}, timeout: 1s}
                      encode_raw_headers: true
                      status_on_error: {code: ServiceUnavailable}
                  - name: envoy.filters.http.jwt_authn
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication
                      providers:
                        id:
                          issuer: https://id.example
                          forward: true
                          remote_jwks:
                            http_uri: {uri: "http://127.0.0.1:8000/.well-known/jwks.json", cluster: shop, timeout: 5s}
                      rules: [{match: {prefix: /account/}, requires: {provider_name: id}}]
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
  clusters:
    - name: revokd
      type: STATIC
      # A call that a breaker refuses counts as an outage, and clients could cause that by many requests at once.
      circuit_breakers: {thresholds: [{max_requests: 1000000, max_pending_requests: 1000000}]}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {}}
      load_assignment:
        cluster_name: revokd
        endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 7950}}}}]}]
    - name: shop
      type: STATIC
      load_assignment:
        cluster_name: shop
        endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8000}}}}]}]

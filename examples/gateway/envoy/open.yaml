# Port 8081 FAILS OPEN: while revokd is down, all its routes accept revoked and forged tokens. Use this only for an
# application that may be public, such as news. envoy.yaml is the usual configuration.
static_resources:
  listeners:
    - address: {socket_address: {address: 0.0.0.0, port_value: 8081}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: news
                http_protocol_options: {accept_http_10: true, default_host_for_http_10: shop}
                early_header_mutation_extensions:
                  - name: nobody
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
                      mutations: [{remove: x-user}]
                route_config:
                  virtual_hosts:
                    - name: news
                      domains: ["*"]
                      routes: [{match: {prefix: /}, route: {cluster: shop}}]
                      typed_per_filter_config:
                        revokd:
                          "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
                          check_settings: {context_extensions: {revokd: open}}
                http_filters:
                  - name: revokd
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
                      transport_api_version: V3
                      grpc_service: {envoy_grpc: {cluster_name: revokd}, timeout: 1s}
                      encode_raw_headers: true # a header that is not UTF-8 must not make the call fail
                      failure_mode_allow: true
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

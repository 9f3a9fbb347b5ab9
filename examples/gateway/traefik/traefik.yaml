# traefik --configfile traefik.yaml. An access log would have the tokens in URLs, unless it drops RequestPath.
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints:
  web:
    address: ":8080"
providers:
  file: {filename: dynamic.yaml}

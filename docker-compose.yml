# A cluster of three nodes with TLS. It needs only Docker. The manual: docs/operations/compose.md
#
#   docker compose up --build --wait
#
#   # Make a trial token, log it out, and ask another node
#   TOKEN=$(docker compose exec -T n1 revokd dev token --sub alice --jwt-secret-file /secrets/jwt.key)
#   docker compose exec n1 revokd logout "$TOKEN"
#   docker compose exec n3 revokd check "$TOKEN"
#   # Print REVOKD_URL for an application in a container, or on the host
#   docker compose exec -T n1 revokd url --nodes n1,n2,n3
#   docker compose exec -T n1 revokd url --nodes 127.0.0.1:7950,127.0.0.1:7960,127.0.0.1:7970
#   # Print the token that signs in at https://127.0.0.1:7950/console
#   docker compose exec -T n1 revokd secret token admin
#
# For your own tokens, set one of the first five variables for "up", in the shell or in .env. The cluster remembers
# these settings. "docker compose logs setup" says which key is in use, or why a setting was refused.
x-tokens: &tokens
  REVOKD_NO_ISSUER: ${REVOKD_NO_ISSUER:-} # true: the nodes get no key, because your applications verify the tokens
  JWT_KEY: ${JWT_KEY:-} # a secret or a public key: JWT_KEY="$(cat secret.txt)" docker compose up --build --wait
  JWT_ISSUER: ${JWT_ISSUER:-} # https://id.example
  JWT_JWKS_URL: ${JWT_JWKS_URL:-} # also for a provider on this machine: http://host.docker.internal:8080/...
  REVOKD_ISSUERS: ${REVOKD_ISSUERS:-} # the path of an issuers file in the containers
  REVOKD_USER_CLAIM: ${REVOKD_USER_CLAIM:-}
  REVOKD_SESSION_CLAIM: ${REVOKD_SESSION_CLAIM:-}
  REVOKD_TOKEN_LIFETIME: ${REVOKD_TOKEN_LIFETIME:-}

x-node: &node
  image: ${REVOKD_IMAGE:-revokd}
  pull_policy: never # setup builds it
  depends_on: {setup: {condition: service_completed_successfully}}
  environment:
    <<: *tokens # so that a change restarts the nodes
    REVOKD_CLUSTER_SECRET_FILE: /secrets/cluster.secret
    REVOKD_JOIN: n1,n2,n3
    REVOKD_FIRST_VOTERS: n1,n2,n3
    REVOKD_DATA_DIR: /data
  extra_hosts: ["host.docker.internal:host-gateway"]
  healthcheck: {test: [CMD, /revokd, health], interval: 2s, timeout: 5s, retries: 30}
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  tmpfs: [/var/lib/revokd] # or each container leaves an anonymous volume behind, for the image's VOLUME
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  setup:
    image: ${REVOKD_IMAGE:-revokd}
    build: {context: ., target: "${REVOKD_TARGET:-source}"}
    command: [setup, compose, /secrets]
    environment: *tokens
    volumes: ["secrets:/secrets"]
    tmpfs: [/var/lib/revokd]
    network_mode: none

  n1:
    <<: *node
    command: [agent, --config=/secrets/agent.yaml, --node-name=n1]
    volumes: ["secrets:/secrets:ro", "n1:/data"]
    ports: ["127.0.0.1:${REVOKD_PORT-7950}:7950"]
  n2:
    <<: *node
    command: [agent, --config=/secrets/agent.yaml, --node-name=n2]
    volumes: ["secrets:/secrets:ro", "n2:/data"]
    ports: ["127.0.0.1:${REVOKD_PORT2-7960}:7950"]
  n3:
    <<: *node
    command: [agent, --config=/secrets/agent.yaml, --node-name=n3]
    volumes: ["secrets:/secrets:ro", "n3:/data"]
    ports: ["127.0.0.1:${REVOKD_PORT3-7970}:7950"]

  # docker compose --profile monitoring up --wait
  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [monitoring]
    depends_on: [n1, n2, n3]
    user: "65532:65532" # who may read the secrets
    volumes: ["./deploy/prometheus:/etc/prometheus:ro", "secrets:/secrets:ro"]
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/tmp/prometheus]
  grafana:
    image: grafana/grafana:12.1.0
    profiles: [monitoring]
    depends_on: [prometheus]
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_DISABLE_LOGIN_FORM: "true"}
    volumes:
      - ./deploy/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./deploy/grafana/revokd.json:/var/lib/grafana/dashboards/revokd.json:ro
    ports: ["127.0.0.1:${REVOKD_GRAFANA_PORT-3000}:3000"]

volumes: {secrets: {}, n1: {}, n2: {}, n3: {}}

# The cluster of docker-compose.yml up to release 0.4, with certificates and fixed addresses. It keeps existing URLs
# and certificates working. At the top of the repository:
#
#   compose() { docker compose --project-directory . -f deploy/compose/certificates.yml "$@"; }
#   compose up --build --wait
#   compose exec n1 revokd members
#
# An application or a sidecar on the network "cluster" needs only this file, as REVOKD_URL_FILE. It is a secret, and
# lasts a year. Do not give them the volume, which has the CA's key.
#
#   docker cp "$(compose ps -q n1)":/secrets/all/app/revokd.url .
#
# Once a year, new certificates for all, which the nodes take without a restart:
#
#   compose run --rm setup ca renew /secrets/all
x-node: &node
  image: ${REVOKD_IMAGE:-revokd}
  pull_policy: never # setup builds it
  env_file: &guard deploy/compose/run-with--project-directory
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  tmpfs: [/var/lib/revokd] # or each container leaves an anonymous volume behind, for the image's VOLUME
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # For commands, which are an admin's. The agent has its own certificate by its flags.
  environment:
    REVOKD_ADDR: https://127.0.0.1:7950
    REVOKD_TLS_CA: /secrets/all/admin/ca.crt
    REVOKD_TLS_CERT: /secrets/all/admin/admin.crt
    REVOKD_TLS_KEY: /secrets/all/admin/admin.key

services:
  setup:
    image: ${REVOKD_IMAGE:-revokd}
    build: {context: ., target: "${REVOKD_TARGET:-source}"}
    env_file: *guard
    command: [setup, --if-missing, --add-app, --out, /secrets/all, --cluster, compose, --node, n1, --node, n2, --node, n3]
    volumes: ["secrets:/secrets"]
    tmpfs: [/var/lib/revokd]
    network_mode: none

  n1:
    <<: *node
    depends_on: {setup: {condition: service_completed_successfully}}
    command:
      - agent
      - --node-name=n1
      - --data-dir=/data
      - --api-addr=0.0.0.0:7950
      - --api-advertise=n1:7950
      - --gossip-addr=${REVOKD_NET:-172.29.79}.11:7956
      - --join=${REVOKD_NET:-172.29.79}.11:7956
      - --join=${REVOKD_NET:-172.29.79}.12:7956
      - --join=${REVOKD_NET:-172.29.79}.13:7956
      - --first-voters=n1,n2,n3
      - --tls-cert=/secrets/all/nodes/n1/n1.crt
      - --tls-key=/secrets/all/nodes/n1/n1.key
      - --tls-ca=/secrets/all/nodes/n1/ca.crt
      - --gossip-key-file=/secrets/all/nodes/n1/gossip.key
      - --key-file=/secrets/all/nodes/n1/fingerprint.key
      - --issuers=/secrets/all/nodes/n1/issuers.json
      - --credentials=/secrets/all/nodes/n1/credentials.yaml
    volumes: ["secrets:/secrets:ro", "n1:/data"]
    ports: ["127.0.0.1:${REVOKD_PORT-7950}:7950"]
    networks: {cluster: {ipv4_address: "${REVOKD_NET:-172.29.79}.11"}}
    healthcheck: &health
      test: ["CMD", "/revokd", "health"]
      interval: 2s
      timeout: 5s
      retries: 30

  n2:
    <<: *node
    depends_on: {setup: {condition: service_completed_successfully}}
    command:
      - agent
      - --node-name=n2
      - --data-dir=/data
      - --api-addr=0.0.0.0:7950
      - --api-advertise=n2:7950
      - --gossip-addr=${REVOKD_NET:-172.29.79}.12:7956
      - --join=${REVOKD_NET:-172.29.79}.11:7956
      - --join=${REVOKD_NET:-172.29.79}.12:7956
      - --join=${REVOKD_NET:-172.29.79}.13:7956
      - --first-voters=n1,n2,n3
      - --tls-cert=/secrets/all/nodes/n2/n2.crt
      - --tls-key=/secrets/all/nodes/n2/n2.key
      - --tls-ca=/secrets/all/nodes/n2/ca.crt
      - --gossip-key-file=/secrets/all/nodes/n2/gossip.key
      - --key-file=/secrets/all/nodes/n2/fingerprint.key
      - --issuers=/secrets/all/nodes/n2/issuers.json
      - --credentials=/secrets/all/nodes/n2/credentials.yaml
    volumes: ["secrets:/secrets:ro", "n2:/data"]
    networks: {cluster: {ipv4_address: "${REVOKD_NET:-172.29.79}.12"}}
    healthcheck: *health

  n3:
    <<: *node
    depends_on: {setup: {condition: service_completed_successfully}}
    command:
      - agent
      - --node-name=n3
      - --data-dir=/data
      - --api-addr=0.0.0.0:7950
      - --api-advertise=n3:7950
      - --gossip-addr=${REVOKD_NET:-172.29.79}.13:7956
      - --join=${REVOKD_NET:-172.29.79}.11:7956
      - --join=${REVOKD_NET:-172.29.79}.12:7956
      - --join=${REVOKD_NET:-172.29.79}.13:7956
      - --first-voters=n1,n2,n3
      - --tls-cert=/secrets/all/nodes/n3/n3.crt
      - --tls-key=/secrets/all/nodes/n3/n3.key
      - --tls-ca=/secrets/all/nodes/n3/ca.crt
      - --gossip-key-file=/secrets/all/nodes/n3/gossip.key
      - --key-file=/secrets/all/nodes/n3/fingerprint.key
      - --issuers=/secrets/all/nodes/n3/issuers.json
      - --credentials=/secrets/all/nodes/n3/credentials.yaml
    volumes: ["secrets:/secrets:ro", "n3:/data"]
    networks: {cluster: {ipv4_address: "${REVOKD_NET:-172.29.79}.13"}}
    healthcheck: *health

  # compose --profile monitoring up: these two images are pulled.
  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [monitoring]
    depends_on: [n1, n2, n3]
    user: "65532:65532" # who may read the secrets
    volumes: ["./deploy/prometheus:/etc/prometheus:ro", "secrets:/secrets:ro"]
    command: [--config.file=/etc/prometheus/certificates.yml, --storage.tsdb.path=/tmp/prometheus]
    networks: [cluster]

  grafana:
    image: grafana/grafana:12.1.0
    profiles: [monitoring]
    depends_on: [prometheus]
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_DISABLE_LOGIN_FORM: "true"}
    volumes: ["./deploy/grafana/provisioning:/etc/grafana/provisioning:ro", "./deploy/grafana/revokd.json:/var/lib/grafana/dashboards/revokd.json:ro"]
    ports: ["127.0.0.1:${REVOKD_GRAFANA_PORT-3000}:3000"]
    networks: [cluster]

networks:
  cluster:
    ipam: {config: [{subnet: "${REVOKD_NET:-172.29.79}.0/24"}]}

volumes:
  secrets:
  n1:
  n2:
  n3:

# For the profile "monitoring" of docker-compose.yml. Elsewhere, copy the scrape job: "revokd secret ca" and
# "revokd secret token prometheus" print its two files.
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: revokd
    scheme: https
    tls_config: {ca_file: /secrets/ca.crt}
    authorization: {credentials_file: /secrets/prometheus.token}
    static_configs:
      - targets: [n1:7950, n2:7950, n3:7950]

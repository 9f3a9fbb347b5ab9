# Scrapes nodes that have certificates. Copy the job, with the certificate of a reader:
# revokd ca issue client prometheus --role reader
global: {scrape_interval: 5s, evaluation_interval: 5s}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: revokd
    scheme: https
    tls_config:
      ca_file: ca.crt
      cert_file: prometheus.crt
      key_file: prometheus.key
    static_configs:
      - targets: [n1:7950, n2:7950, n3:7950]

# Scrapes three nodes that have `metrics_tls = true` and a `metrics_token_file`; see docs/monitoring.md.
# Relative paths start at the folder of this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # One job for each cluster; the rules expect a name that begins with `rejoin`.
  - job_name: rejoin
    scheme: https
    tls_config:
      ca_file: client-ca.crt
    authorization:
      credentials_file: metrics-token
    static_configs:
      - targets: ["n1:9464", "n2:9464", "n3:9464"]

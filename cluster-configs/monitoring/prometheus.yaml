# What Prometheus needs for the cluster of ../three-machines. The rules and the dashboard go by the job's name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [rules.yaml]

scrape_configs:
  - job_name: cairn
    static_configs:
      - targets: ["db1.example.net:28017", "db2.example.net:28017", "db3.example.net:28017"]
        # Groups are told apart by it where one Prometheus watches several clusters.
        labels: {cluster: hill}
    # A closed cluster shows its metrics to a certificate of its authority: `cairn cert client prometheus`.
    scheme: https
    tls_config:
      ca_file: ca.pem
      cert_file: client-prometheus.pem
      key_file: client-prometheus.pem

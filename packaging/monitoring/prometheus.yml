# An example configuration of Prometheus for one Drover cluster. See docs/operations/monitoring.md.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - drover-alerts.yml

scrape_configs:
  # The alerts select jobs whose name contains "drover". Add a job for each further cluster.
  - job_name: drover
    scheme: https # leave out scheme and tls_config if the nodes have no http.tls
    tls_config:
      ca_file: drover-ca.pem # the CA of http.tls.cert
    authorization:
      credentials_file: drover-read-token # one read token; Prometheus reads the file at each scrape
    static_configs:
      # List every node, and no load balancer.
      - targets: ["a.example.com:8080", "b.example.com:8080", "c.example.com:8080"]
        labels:
          cluster: production # alerts and dashboard group by this label

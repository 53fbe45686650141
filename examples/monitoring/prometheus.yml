# One job for each cluster. Its targets are the brokers' HTTP ports, which `http.listeners` opens to other machines.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: lipno
    static_configs:
      - targets: ["127.0.0.1:8181", "127.0.0.1:8182", "127.0.0.1:8183"]

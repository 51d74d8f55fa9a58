# Scrapes the agents of contrib/container/compose.yaml at their `--metrics` addresses.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert rules expect one job per cluster, with a name that starts with `bruit`.
  - job_name: bruit
    static_configs:
      - targets: ["bruit-1:9946", "bruit-2:9946", "bruit-3:9946"]

# Scrapes the three servers and loads the alert rules. Paths are relative to this file.
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: midge
    scheme: https
    tls_config: { ca_file: clients.pem }
    basic_auth: { username: monitor, password_file: monitor }
    static_configs:
      - targets: ["127.0.0.1:8222", "127.0.0.2:8222", "127.0.0.3:8222"]

# One target serves the metrics of all clusters and hosts. Scrape only one host, or every series appears once for each.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: borealis
    scheme: https
    # `borealis api environment` prints the address, and the path of the certificate to copy to borealis-ca.crt.
    static_configs:
      - targets: ["127.0.0.1:5482"]
    tls_config:
      ca_file: borealis-ca.crt
    # `borealis key add prometheus --read-only` prints the ID and the secret.
    basic_auth:
      username: ACCESS_KEY_ID
      password_file: borealis-secret

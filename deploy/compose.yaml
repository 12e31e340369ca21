# Three hosts on one machine, for evaluation: see docs/deploy/containers.md.
name: borealis

x-host: &host
  image: ${BOREALIS_IMAGE:-localhost/borealis:0.2.0}
  # Only the host that creates the cluster uses these options.
  command: ["--allow", "172.30.54.0/24", "--readers", "2"]
  restart: unless-stopped
  stop_grace_period: 2m
  mem_limit: 4g
  shm_size: 1g
  healthcheck:
    test: ["CMD", "borealis-ready"]
    interval: 5s
    timeout: 20s
    start_period: 5m

x-environment: &environment
  BOREALIS_FIRST_HOST: zone-a
  BOREALIS_JOIN: zone-a,zone-b,zone-c
  BOREALIS_JOIN_TOKEN_FILE: /run/borealis/token
  BOREALIS_BACKUP: ${BOREALIS_BACKUP:?set it to s3://BUCKET/PREFIX, or to none}
  # These have the values of the shell or of the file .env, if they are set there.
  BOREALIS_BACKUP_OPTIONS:
  BOREALIS_ISOLATION:
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:

services:
  zone-a:
    <<: *host
    hostname: zone-a
    environment:
      <<: *environment
      BOREALIS_ZONE: a
    ports: ["127.0.0.1:15433:5433"]
    volumes: ["zone-a:/var/lib/borealis", "token:/run/borealis"]
  zone-b:
    <<: *host
    hostname: zone-b
    environment:
      <<: *environment
      BOREALIS_ZONE: b
    ports: ["127.0.0.1:25433:5433"]
    volumes: ["zone-b:/var/lib/borealis", "token:/run/borealis"]
  zone-c:
    <<: *host
    hostname: zone-c
    environment:
      <<: *environment
      BOREALIS_ZONE: c
    ports: ["127.0.0.1:35433:5433"]
    volumes: ["zone-c:/var/lib/borealis", "token:/run/borealis"]

networks:
  default:
    ipam:
      config:
        - subnet: 172.30.54.0/24

volumes:
  token:
  zone-a:
  zone-b:
  zone-c:

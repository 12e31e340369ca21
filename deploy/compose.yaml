# Three hosts on one machine, for evaluation: see docs/deploy/containers.md.
name: borealis

x-host: &host
  image: localhost/borealis
  # Only the host that creates the cluster uses these options.
  command: ["--allow", "172.30.54.0/24", "--readers", "2"]
  restart: unless-stopped
  stop_grace_period: 2m
  mem_limit: 2g
  shm_size: 1g

x-environment: &environment
  BOREALIS_FIRST_HOST: zone-a
  BOREALIS_JOIN_TOKEN: ${BOREALIS_JOIN_TOKEN:-}

services:
  zone-a:
    <<: *host
    hostname: zone-a
    environment:
      <<: *environment
      BOREALIS_ZONE: a
      BOREALIS_JOIN: zone-b
    ports: ["127.0.0.1:15433:5433"]
    volumes: ["zone-a:/var/lib/borealis"]
  zone-b:
    <<: *host
    hostname: zone-b
    environment:
      <<: *environment
      BOREALIS_ZONE: b
      BOREALIS_JOIN: zone-a
    ports: ["127.0.0.1:25433:5433"]
    volumes: ["zone-b:/var/lib/borealis"]
  zone-c:
    <<: *host
    hostname: zone-c
    environment:
      <<: *environment
      BOREALIS_ZONE: c
      BOREALIS_JOIN: zone-a
    ports: ["127.0.0.1:35433:5433"]
    volumes: ["zone-c:/var/lib/borealis"]

networks:
  default:
    ipam:
      config:
        - subnet: 172.30.54.0/24

volumes:
  zone-a:
  zone-b:
  zone-c:

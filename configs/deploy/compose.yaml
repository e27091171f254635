# Runs three servers and a client agent on a single host:
#
#   make image
#   docker compose -f configs/deploy/compose.yaml up -d
#
# The web UI is at http://127.0.0.1:8500/ui/, and DNS is on port 8600. Server data is stored in volumes.
name: ctl

x-server: &server
  image: ctl
  command: agent -server -bootstrap-expect=3 -retry-join=server1 -retry-join=server2 -retry-join=server3
  restart: unless-stopped
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, ctl, wait, -timeout=5s, leader]
    timeout: 10s
    start_period: 30s

services:
  server1:
    <<: *server
    hostname: server1
    volumes: ["server1:/consul/data"]
  server2:
    <<: *server
    hostname: server2
    volumes: ["server2:/consul/data"]
  server3:
    <<: *server
    hostname: server3
    volumes: ["server3:/consul/data"]
  client:
    <<: *server
    hostname: client
    command: agent -client=0.0.0.0 -ui -retry-join=server1 -retry-join=server2 -retry-join=server3
    volumes: ["client:/consul/data"]
    ports:
      - 127.0.0.1:8500:8500
      - 127.0.0.1:8600:8600/tcp
      - 127.0.0.1:8600:8600/udp

volumes:
  server1:
  server2:
  server3:
  client:

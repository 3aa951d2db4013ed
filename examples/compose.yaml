# A standard Compose file, without Muster extensions. Two web servers count visits in Redis: curl localhost:8000
name: counter # The project name becomes the namespace: muster ps -n counter
services:
  web:
    image: busybox:1.37
    command: httpd -f -p 80 -h /www
    init: true
    ports: ["8000:80"]
    deploy: { replicas: 2 }
    configs:
      - { source: page, target: /www/cgi-bin/index.cgi, mode: 0755 }
    depends_on:
      redis: { condition: service_healthy }
  redis:
    image: redis:7.4.5
    command: redis-server --appendonly yes
    # The volume persists the count, and pins Redis to the machine that has the data.
    volumes: [data:/data]
    healthcheck: { test: [CMD, redis-cli, ping], interval: 1s }
volumes:
  data:
configs:
  page:
    content: |
      #!/bin/sh
      printf 'Content-Type: text/plain\r\n\r\n'
      printf 'INCR visits\r\nQUIT\r\n' | nc redis 6379 | tr -d '\r' | sed -n 's/^:/visit /p'

name: evictd-web

x-python: &python
  image: python:3.15-slim
  init: true
  working_dir: /app
  volumes: [".:/app:ro,z"]

# Two containers take turns. The name `web` resolves to those that are running.
x-web: &web
  <<: *python
  labels: {com.example.service: web}
  networks:
    default: {aliases: [web]}
  healthcheck:
    test: [CMD, python3, -c, "import urllib.request as r; r.urlopen('http://127.0.0.1:8000/')"]
    interval: 2s
    start_period: 30s

services:
  blue:
    <<: *web
    command: [python3, server.py, blue]

  green:
    <<: *web
    command: [python3, server.py, green]

  proxy:
    image: nginx:1.30-alpine
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro,z"]

  client:
    <<: *python
    command: [python3, client.py]
    depends_on:
      proxy: {condition: service_started}
      blue: {condition: service_healthy}

  # A private evictd for this project. To protect a host, use deploy/compose.single.yml instead.
  evictd:
    build: ../..
    command: up
    environment: {EVICTD_SINGLE_CONTAINER: "true", EVICTD_NODE: example}
    user: root
    userns_mode: host
    security_opt: ["label=disable"]
    volumes:
      - .:/etc/evictd:ro,z
      - /:/host:ro
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock

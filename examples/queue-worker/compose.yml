name: evictd-queue

services:
  worker:
    image: python:3.15-slim
    command: [python3, worker.py]
    init: true # as process 1, Python would ignore SIGTERM
    working_dir: /app
    volumes:
      - .:/app:ro,z
      - queue:/queue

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

volumes:
  queue: {}

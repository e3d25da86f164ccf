# Replaces the workers' engine socket with proxies that allow only the endpoints they need.
#
#   docker compose -f docker-compose.yml -f deploy/compose.socket-proxy.yml up -d
#
# There are two proxies, so that only the responder can stop containers. Neither allows create or
# exec, which are equivalent to root on the host. Workers log any request that a proxy refuses.

x-proxy: &proxy
  image: wollomatic/socket-proxy:1.14.0
  restart: unless-stopped
  user: "0:0"
  read_only: true
  cap_drop: [ALL]
  userns_mode: host # with userns-remap, only the host's user 0 may open the socket
  security_opt: ["label=disable"]
  oom_score_adj: ${EVICTD_OOM_SCORE_ADJ:-0}
  mem_limit: 64m
  labels: {evictd.protect: "true"}
  volumes:
    - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
  logging:
    driver: json-file
    options: {max-size: 5m, max-file: "3"}

# An override file cannot remove the socket mount, so /dev/null replaces it.
x-no-socket: &no-socket
  user: "10001:0"
  # The last profile wins. docker-compose 1.29 sorts the options, and `=` follows the base file's `:`.
  security_opt: ["apparmor=docker-default"]
  volumes: ["/dev/null:/var/run/docker.sock"]

# The responder cannot reach other processes here.
x-no-last-resort: &no-last-resort {EVICTD_LASTRESORT: none}

services:
  evictor:
    environment: *no-last-resort

  cli:
    environment: *no-last-resort

  bus-init:
    environment: {STATE_OWNER: "10001:0"}

  # Restarts the proxies once the engine has replaced its socket. Their own watchdog would end them
  # while the engine is still restarting, and Docker 20.10 may then be unable to start them again.
  oom-guard:
    environment: {SOCKET_PROXIES: engine-to-read engine-to-stop}

  engine-to-read:
    <<: *proxy
    command:
      - -listenip=0.0.0.0
      # Names are resolved in order for every request, and those of exited containers are forwarded
      # to upstream DNS, so the long-running client comes first.
      - -allowfrom=collector,node-name
      - -allowGET=(/v1\.[0-9]+)?/(_ping|version|info|events|system/df|containers/json|containers/[^/]+/json|images/json|images/[^/]+/(json|history)|tasks/[^/]+|services/[^/]+)

  engine-to-stop:
    <<: *proxy
    command:
      - -listenip=0.0.0.0
      - -allowfrom=responder
      - -allowGET=(/v1\.[0-9]+)?/(_ping|version|info|events|system/df|containers/json|containers/[^/]+/json|images/json|images/.+/(json|history)|exec/[^/]+/json|tasks/[^/]+|services/[^/]+)
      - -allowPOST=(/v1\.[0-9]+)?/(containers/[^/]+/(stop|start)|images/prune|build/prune)
      # `exec` responders and reloadCommand need this line instead. Exec is equivalent to root on the host.
      # - -allowPOST=(/v1\.[0-9]+)?/(containers/[^/]+/(stop|start|exec)|exec/[^/]+/start|images/prune|build/prune)
      - -allowDELETE=(/v1\.[0-9]+)?/images/sha256:[0-9a-f]{64}
      # reclaim.unusedImages and reclaim.deadContainers need this line instead:
      # - -allowDELETE=(/v1\.[0-9]+)?/(images/.+|containers/[^/]+)

  node-name:
    <<: *no-socket
    environment: {DOCKER_HOST: "tcp://engine-to-read:2375"}
    depends_on:
      engine-to-read: {condition: service_started}

  collector:
    <<: *no-socket
    # The host's root directory contains the socket too, so an empty volume replaces it.
    # nodefs therefore needs a mount of its own.
    volumes: &no-host-root
      - /dev/null:/var/run/docker.sock
      - imagefs:/host/root:ro
      - ${EVICTD_FOLDER:-/var/lib/misc}:/host/nodefs:ro
    environment:
      DOCKER_HOST: tcp://engine-to-read:2375
      EVICTD_FOLDER: &folder ${EVICTD_FOLDER:-/var/lib/misc}
    depends_on:
      engine-to-read: {condition: service_started}

  responder:
    <<: *no-socket
    volumes: *no-host-root
    pid: "" # its own PID namespace, so that it can stop containers only through the proxy
    environment: {<<: *no-last-resort, DOCKER_HOST: "tcp://engine-to-stop:2375", EVICTD_FOLDER: *folder}
    depends_on:
      engine-to-stop: {condition: service_started}

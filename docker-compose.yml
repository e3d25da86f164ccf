# evictd with one container per worker and its own MQTT broker.
#
#   docker compose up -d                   observe this host; nothing is stopped until
#                                          deploy/evictd.local.yaml sets `mode: act`
#   docker compose --profile demo up -d    also run a simulated node
#   docker compose run --rm cli [COMMAND]  run any evictd command (default: status)
#   docker compose exec bus mosquitto_sub -v -t 'evictd/v1/#'      print all messages
#   docker compose run --rm cli sign-in                            print a link to the dashboard
# Every variable is optional; see docs/deployments/the-compose-stack.md.
# Use the Compose plugin. docker-compose 1.29 also starts the stack, but on Docker 26 and later it
# cannot change a running one; see the same page.

# Each service sets no_new_privs itself, with setpriv. The engine's option for it would keep
# containers from starting under the Docker snap.
x-service: &service
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  userns_mode: host # with userns-remap, required for `pid: host` and to share volumes
  pids_limit: 64
  mem_limit: 256m
  cpu_shares: 4096 # more than the default, so that busy workloads delay an eviction less
  # Some engines refuse to start a container with a negative value, so oom-guard lowers it later.
  oom_score_adj: ${EVICTD_OOM_SCORE_ADJ:-0}
  labels: {evictd.protect: "true"}
  logging:
    driver: json-file
    options: {max-size: 5m, max-file: "3"}

x-evictd: &evictd
  <<: *service
  image: ${EVICTD_IMAGE:-evictd:local}
  pull_policy: ${EVICTD_PULL_POLICY:-never} # node-name builds the image
  tmpfs: ["/tmp", "/run/evictd:mode=1777"]

x-worker: &worker
  <<: *evictd
  depends_on: &initialized
    node-name: {condition: service_completed_successfully}
    bus-init: {condition: service_completed_successfully}
    bus: {condition: service_started}

# Access to the engine socket is equivalent to root on the host. User 0 owns the socket on every
# host, whereas the ID of its group varies. SELinux denies the socket to confined containers.
# Docker's AppArmor profile denies PSI triggers, and signals to processes with another profile.
x-engine-client: &engine-client
  <<: *evictd
  user: ${EVICTD_ENGINE_USER:-0:0}
  security_opt: ["label=disable", "apparmor:unconfined"]

x-environment: &environment
  EVICTD_BROKER: ${EVICTD_BROKER:-mqtt://bus:1883}
  EVICTD_STACK_BROKER: mqtt://bus:1883 # demo nodes are served by default only on this broker
  EVICTD_CONFIG: /etc/evictd/evictd.yaml
  EVICTD_LOCAL_CONFIG: /etc/evictd/deploy/evictd.local.yaml # used instead once it exists
  EVICTD_KEEP_LAST_VALID_CONFIG: "true" # a typo and a restart must not end the protection
  EVICTD_QUIET_STARTUP: "true" # startup-check and oom-guard report for all workers
  # A container's host name changes when it is recreated; the node name must not.
  EVICTD_NODE_FILE: /run/node/name
  EVICTD_FOLDER: ${EVICTD_FOLDER:-} # if set, nodefs is measured at /host/nodefs

# Where the host is mounted. Merged by key with `sources` in the configuration file.
x-sources: &sources >-
  {procPath: /host/proc, cgroupPath: /host/cgroup, rootPath: /host/root,
  fileSystems: {nodefs: /host/root/var/lib, imagefs: /host/imagefs}}

x-mounts:
  - &config ./deploy/evictd.yaml:/etc/evictd/evictd.yaml:ro,z
  - &local-config ./deploy:/etc/evictd/deploy:ro,z
  - &socket ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
  # Any directory on each monitored file system will do: only its free space is read.
  # Without EVICTD_FOLDER, the first mount is unused, and /var/lib is measured through the root's.
  # Docker Desktop may refuse to mount a directory below /var/lib.
  - &nodefs ${EVICTD_FOLDER:-imagefs}:/host/nodefs:ro
  - &imagefs ${EVICTD_IMAGEFS:-imagefs}:/host/imagefs:ro
  # For measuring writable layers and logs, wherever the engine stores them, and for reaching the
  # new socket of an engine that has restarted with live-restore.
  - &host-root /:/host/root:ro

x-healthcheck: &healthcheck {interval: 60s, timeout: 10s, retries: 3, start_period: 30s}

services:
  # Generates the broker access rules that configured responders need, then exits.
  bus-acl:
    <<: *evictd
    labels: &command {evictd.protect: "true", evictd.role: command} # not listed as a workload
    restart: "no"
    user: "0:0"
    cap_add: [DAC_OVERRIDE]
    network_mode: none
    entrypoint: ["setpriv", "--nnp", "/bin/sh", "/opt/evictd/responder-acl.sh"]
    command: []
    depends_on:
      node-name: {condition: service_started} # builds the image
    volumes:
      - *config
      - *local-config
      - logins:/logins

  # Generates the broker passwords and prepares the volumes, then exits.
  bus-init:
    <<: *service
    labels: *command
    image: eclipse-mosquitto:2.1.4-alpine
    restart: "no"
    user: "0:0"
    cap_add: [CHOWN, DAC_OVERRIDE]
    network_mode: none
    entrypoint: ["setpriv", "--nnp", "/bin/sh", "/mosquitto/config/bus-init.sh"]
    command: []
    environment:
      STATE_OWNER: ${EVICTD_ENGINE_USER:-0:0}
    depends_on:
      bus-acl: {condition: service_completed_successfully}
    tmpfs: ["/tmp"]
    volumes:
      - *config
      - *local-config
      - ./deploy/mosquitto:/mosquitto/config:ro,z
      - bus-auth:/mosquitto/auth
      - bus-data:/mosquitto/data
      - logins:/logins
      - collector-state:/state/collector
      - responder-state:/state/responder
      - evaluator-state:/worker-state/evaluator
      - evictor-state:/worker-state/evictor
      - controller-state:/worker-state/controller
      - gateway-state:/worker-state/gateway

  bus:
    <<: *service
    # Pinned because the defaults of 2.0 and 2.1 differ.
    image: eclipse-mosquitto:2.1.4-alpine
    user: "1883:1883"
    # bus-init copies the script from deploy/mosquitto.
    command: ["setpriv", "--nnp", "/bin/sh", "/mosquitto/auth/bus-start.sh"]
    environment:
      # The operator's option files, for `docker compose exec bus mosquitto_sub ...`.
      XDG_CONFIG_HOME: /mosquitto/auth/operator
      # Increase when deploy/mosquitto changes, so that an upgrade restarts the broker.
      CONFIG_REVISION: "8"
    tmpfs: ["/tmp"]
    volumes:
      - ./deploy/mosquitto:/mosquitto/config:ro,z
      - bus-auth:/mosquitto/auth:ro
      - bus-data:/mosquitto/data
    ports: ["127.0.0.1:${EVICTD_PORT:-18830}:1883"]
    depends_on:
      bus-init: {condition: service_completed_successfully}
    healthcheck:
      <<: *healthcheck
      # Exits as soon as the subscription is granted.
      test: ["CMD-SHELL", "XDG_CONFIG_HOME=/mosquitto/auth/health mosquitto_sub -E -t health"]
    stop_grace_period: 10s # the database is saved on shutdown

  # Records the host's name and identity for the other services, then exits.
  node-name:
    <<: *engine-client
    labels: *command
    build: {context: .}
    restart: "no"
    command: ["node-name", "--write", "/run/node/name"]
    environment:
      EVICTD_NODE: ${EVICTD_NODE:-}
    volumes:
      - node:/run/node
      - *socket

  # Protects the services from the kernel's OOM killer where the engine permits it.
  oom-guard:
    <<: *engine-client
    entrypoint: ["setpriv", "--nnp", "python3", "-I", "-S", "/opt/evictd/oom_guard.py"]
    command: ["${EVICTD_OOM_SCORE_ADJ:--900}"]
    pid: host
    network_mode: none
    mem_limit: 64m
    depends_on:
      node-name: {condition: service_started} # builds the image
    volumes:
      - *socket
      - *host-root

  collector:
    <<: *engine-client
    depends_on: *initialized
    command: ["run", "collector"]
    group_add: ["18801"]
    pid: host # on recent kernels, each PID namespace has its own pid_max
    cap_add:
      - DAC_OVERRIDE # writable layers contain directories of any user
      - IPC_LOCK # stays in memory while the host thrashes
      - SYS_PTRACE # finds deleted files that workloads hold open
    environment:
      <<: *environment
      EVICTD_BROKERUSER: collector
      EVICTD_BROKERPASSWORD_FILE: /logins/collector
      EVICTD_SOURCES: *sources
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - collector-state:/var/lib/evictd
      - /proc:/host/proc:ro
      - /sys/fs/cgroup:/host/cgroup:ro
      - *nodefs
      - *imagefs
      - *host-root
      - *socket
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "collector"]}

  evaluator:
    <<: *worker
    command: ["run", "evaluator"]
    group_add: ["18802"]
    environment:
      <<: *environment
      EVICTD_BROKERUSER: evaluator
      EVICTD_BROKERPASSWORD_FILE: /logins/evaluator
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - evaluator-state:/var/lib/evictd
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "evaluator"]}

  evictor:
    <<: *worker
    command: ["run", "evictor"]
    group_add: ["18803"]
    environment:
      <<: *environment
      EVICTD_BROKERUSER: evictor
      EVICTD_BROKERPASSWORD_FILE: /logins/evictor
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - evictor-state:/var/lib/evictd
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "evictor"]}

  controller:
    <<: *worker
    command: ["run", "controller"]
    group_add: ["18804"]
    environment:
      <<: *environment
      EVICTD_BROKERUSER: controller
      EVICTD_BROKERPASSWORD_FILE: /logins/controller
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - controller-state:/var/lib/evictd
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "controller"]}

  responder:
    <<: *engine-client
    depends_on: *initialized
    command: ["run", "responder"]
    group_add: ["18805"]
    pid: host # to reach the processes of containers and of the host
    cap_add:
      - DAC_OVERRIDE # lastResort sets the OOM score of any user's process
      - IPC_LOCK # stays in memory while the host thrashes
      - KILL # lets a hard eviction signal a container while the engine hangs
    init: true # reaps the children of `command` responders
    pids_limit: 256
    stop_grace_period: 30s # lets a stop in progress finish
    environment:
      <<: *environment
      EVICTD_BROKERUSER: responder
      EVICTD_BROKERPASSWORD_FILE: /logins/responder
      EVICTD_WORKER_STATE: /state
      EVICTD_SOURCES: "{rootPath: /host/root, fileSystems: {nodefs: /host/root/var/lib, imagefs: /host/imagefs}}"
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - responder-state:/var/lib/evictd
      - responder-state:/state/responder:ro
      - evictor-state:/state/evictor:ro # the accepted holds
      - *nodefs
      - *imagefs
      - *host-root
      - *socket
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "responder"]}

  # The dashboard, HTTP API and metrics. Only the host can read them without the token.
  gateway:
    <<: *worker
    command: ["run", "gateway"]
    group_add: ["18806"]
    # Compose stops starting services when a port is taken, so this one starts last.
    depends_on:
      oom-guard: {condition: service_started}
      collector: {condition: service_started}
      evaluator: {condition: service_started}
      evictor: {condition: service_started}
      controller: {condition: service_started}
      responder: {condition: service_started}
    ports: ["${EVICTD_GATEWAY_ADDRESS:-127.0.0.1}:${EVICTD_GATEWAY_PORT:-18880}:18880"]
    extra_hosts: ["host.docker.internal:host-gateway"] # for notifications and Home Assistant
    environment:
      <<: *environment
      EVICTD_BROKERUSER: gateway
      EVICTD_BROKERPASSWORD_FILE: /logins/gateway
      EVICTD_WORKER_STATE: /state
      EVICTD_GATEWAY: &gateway-address >-
        {listen: "0.0.0.0:18880",
        published: "${EVICTD_GATEWAY_ADDRESS:-127.0.0.1}:${EVICTD_GATEWAY_PORT:-18880}"}
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - gateway-state:/var/lib/evictd
      - controller-state:/state/controller:ro
      - evictor-state:/state/evictor:ro # the usage history
    healthcheck: {<<: *healthcheck, test: ["CMD", "sh", "/opt/evictd/health.sh", "gateway"]}

  # Fails if the configuration is invalid, and logs the error and whether protection continues.
  # It is separate from startup-check because `up -d` shows only the name of a failed service.
  config-check: &check
    <<: *evictd
    labels: *command
    restart: "no"
    command: ["wait", "--config-only"]
    group_add: ["18806"]
    depends_on:
      gateway: {condition: service_started}
    environment:
      <<: *environment
      EVICTD_BROKERUSER: gateway
      EVICTD_BROKERPASSWORD_FILE: /logins/gateway
      EVICTD_GATEWAY: *gateway-address
      EVICTD_PORT: ${EVICTD_PORT:-18830}
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro
      - gateway-state:/var/lib/evictd:ro # the last valid configuration

  # Prints the ready line and exits. Fails if a worker is missing.
  startup-check:
    <<: *check
    command: ["wait"]
    depends_on:
      config-check: {condition: service_completed_successfully}

  # Ends the output of `docker compose up` with the next steps, and then sleeps. `up` reports a
  # failed service only if another depends on it.
  ready:
    <<: *check
    labels: {evictd.protect: "true"}
    entrypoint: ["setpriv", "--nnp", "/bin/sh", "-c"]
    command:
      - >-
        line=$$(evictd wait 2>/dev/null) &&
        echo "$$line; next, run: docker compose run --rm cli status" &&
        echo "state is kept in this project's volumes, which are listed by: docker volume ls" &&
        echo "for a link to the dashboard, run: docker compose run --rm cli sign-in" &&
        echo "to connect the MQTT clients, run: docker compose run --rm -T cli client-config -o script | sh" &&
        echo "to subscribe to a demo node, run: ./sub -t 'evictd/v1/demo-7/events/#' -F %t" &&
        echo "to simulate an eviction on it, run: ./pub -t evictd/v1/demo-7/observation -f examples/messages/memory-pressure.json";
        exec sleep infinity
    stop_signal: SIGKILL
    depends_on:
      startup-check: {condition: service_completed_successfully}

  # A simulated node that repeatedly runs out of memory.
  demo:
    <<: *worker
    profiles: [demo]
    command: ["demo", "--bus"]
    group_add: ["18808"]
    environment:
      <<: *environment
      EVICTD_BROKERUSER: demo
      EVICTD_BROKERPASSWORD_FILE: /logins/demo
    volumes:
      - *config
      - *local-config
      - node:/run/node:ro
      - logins:/logins:ro

  # Runs any evictd command as the operator, with the collector's view of the host and the checkout
  # as working directory. It has no depends_on, which would rerun the init services on every call.
  cli:
    <<: *engine-client
    labels: *command
    build: {context: .}
    profiles: [cli]
    restart: "no"
    user: "0:0"
    pid: host
    cap_add: [DAC_OVERRIDE, SETUID, SETGID] # to write files as the owner of the checkout
    working_dir: /project
    entrypoint: ["setpriv", "--nnp", "/bin/sh", "/opt/evictd/cli-entrypoint.sh"]
    command: ["status"]
    extra_hosts: ["host.docker.internal:host-gateway"] # for `notify test`
    environment:
      <<: *environment
      EVICTD_BROKERUSER: operator
      EVICTD_BROKERPASSWORD_FILE: /auth/operator.password
      EVICTD_GATEWAY: *gateway-address
      EVICTD_PORT: ${EVICTD_PORT:-18830}
      EVICTD_SOURCES: *sources
      EVICTD_WORKER_STATE: /state
    volumes:
      - *config
      - *local-config
      - .:/project
      - node:/run/node:ro
      - bus-auth:/auth:ro
      - logins:/logins # `reload` updates the workers' copy of the configuration
      - responder-state:/var/lib/evictd # writable for the hold file
      - collector-state:/state/collector:ro
      - evaluator-state:/state/evaluator:ro
      - evictor-state:/state/evictor:ro
      - controller-state:/state/controller:ro
      - responder-state:/state/responder:ro
      - gateway-state:/state/gateway:ro
      - /proc:/host/proc:ro
      - /sys/fs/cgroup:/host/cgroup:ro
      - *nodefs
      - *imagefs
      - *host-root
      - *socket

volumes:
  bus-auth: {}
  bus-data: {}
  logins: {}
  node: {}
  imagefs: {} # stays empty; it is on the file system of the engine's data root
  collector-state: {}
  evaluator-state: {}
  evictor-state: {}
  controller-state: {}
  responder-state: {}
  gateway-state: {}

# evictd in one container, with its own MQTT broker. Paste it into any Compose project.
# It only observes until ./evictd-config/evictd.yaml sets `mode: act`.
# See docs/deployments/the-single-container.md.
services:
  evictd:
    image: evictd:local # docker build --tag evictd:local .
    pull_policy: never
    container_name: evictd
    command: up
    environment: {EVICTD_SINGLE_CONTAINER: "true"}
    restart: unless-stopped
    user: root
    pid: host
    network_mode: host # the dashboard and the broker listen on 127.0.0.1:18880 and :18830
    userns_mode: host
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, IPC_LOCK, KILL, SETGID, SETUID, SYS_PTRACE]
    security_opt: ["label=disable", "apparmor:unconfined"]
    mem_limit: 384m
    cpu_shares: 262144 # the maximum, so that busy containers delay an eviction less
    cpu_quota: 80000 # 80% of one core, so that evictd cannot starve them in turn
    logging: {driver: json-file, options: {max-size: 5m, max-file: "3"}}
    healthcheck: {test: sh /opt/evictd/health.sh, interval: 60s, timeout: 10s, start_period: 30s}
    tmpfs: [/run/evictd, /tmp]
    volumes:
      - ./evictd-config:/etc/evictd
      - evictd-state:/var/lib/evictd
      - /:/host:ro
      - /sys/fs/cgroup:/engine/cgroup:ro # if /host lacks it, as it may on Docker Desktop
      - ${DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock
      - ${DOCKER_CONTAINERS:-/var/lib/docker/containers}:/engine/containers # for truncateLogs
volumes:
  evictd-state: {name: evictd-state}

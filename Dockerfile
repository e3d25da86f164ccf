# One image for every worker; the command says which one runs.
#
# BASE may be any Debian-based image with Python 3.15 or later and its venv module.
ARG BASE=python:3.15-slim

FROM ${BASE} AS build
WORKDIR /build
RUN python3 -m venv /opt/evictd
# Install the pinned dependencies first, so that a code change does not invalidate their layer.
COPY pyproject.toml constraints.txt ./
# Platforms that lack some wheels, such as 32-bit ARM, get a compiler in this stage only.
RUN python3 -c 'import tomllib; project = tomllib.load(open("pyproject.toml", "rb"))["project"]; extras = project["optional-dependencies"]; \
      print(*project["dependencies"], *extras["notifications"], *extras["kubernetes"], sep="\n")' > requirements.txt \
 && set -- /opt/evictd/bin/pip install --no-cache-dir --requirement requirements.txt --constraint constraints.txt \
 && if ! "$@" --only-binary :all:; then \
      apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev && "$@"; \
    fi
COPY deploy/container/compile_bytecode.py ./
RUN python3 compile_bytecode.py /opt/evictd/lib/python3*/site-packages
COPY README.md ./
COPY services services
COPY schemas schemas
COPY examples/messages examples/messages
RUN /opt/evictd/bin/pip install --no-cache-dir --no-compile --constraint constraints.txt '.[notifications,kubernetes]' \
 && python3 compile_bytecode.py /opt/evictd/lib/python3*/site-packages
COPY deploy/container scripts
RUN install --mode 0644 scripts/* /opt/evictd/ \
 && install -D --mode 0755 scripts/evictd.sh /opt/evictd/wrapper/evictd

FROM ${BASE}
# The broker of `evictd up`. Its user has the number that it has in Mosquitto's own image.
# The host's AppArmor profiles attach by path, even in an unconfined container, and the one for
# /usr/sbin/mosquitto denies the state directory. A symbolic link would resolve to that path.
RUN { id mosquitto 2>/dev/null || useradd --uid 1883 --no-create-home --shell /usr/sbin/nologin mosquitto; } \
 && apt-get update && apt-get install --yes --no-install-recommends --reinstall mosquitto \
 && mv /usr/sbin/mosquitto /usr/local/bin/mosquitto \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
# The user has a fixed number, so that files in volumes stay readable across images, and the group
# root, so that a service which has to run as user 0 without any capability can write its state too.
# With userns-remap, the image's files have other owners. bus-init corrects those of the volumes,
# but node-name runs before it, so any user may write to /run/node.
# Health checks and `docker exec` run without no_new_privs, so no program keeps its setuid bit.
RUN useradd --uid 10001 --gid 0 --no-create-home --home-dir /var/lib/evictd --shell /usr/sbin/nologin evictd \
 && install -d --owner 10001 --group 0 --mode 0775 /var/lib/evictd /run/evictd \
 && install -d --owner 10001 --group 0 --mode 0777 /run/node \
 && install -d /etc/evictd \
 && find / -xdev -type f -perm /6000 -exec chmod a-s {} +
COPY deploy/container/compile_bytecode.py /opt/evictd/
RUN python3 /opt/evictd/compile_bytecode.py "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
COPY --from=build /opt/evictd /opt/evictd
# RUNTIME_DIRECTORY holds the liveness files that `evictd health` reads. Everything else is read-only.
# Under Compose, workers that may not read a private configuration file use EVICTD_CONFIG_COPY.
# Python threads run one at a time, so a malloc arena and cache for each would only waste memory.
ENV PATH=/opt/evictd/wrapper:/opt/evictd/bin:$PATH \
    MALLOC_ARENA_MAX=1 \
    GLIBC_TUNABLES=glibc.malloc.tcache_count=0 \
    PYTHONDONTWRITEBYTECODE=1 \
    PYTHONUNBUFFERED=1 \
    RUNTIME_DIRECTORY=/run/evictd \
    EVICTD_STATEFOLDER=/var/lib/evictd \
    EVICTD_CONFIG_COPY=/logins/evictd.yaml
USER 10001:0
WORKDIR /var/lib/evictd
ENTRYPOINT ["setpriv", "--nnp", "evictd"]
CMD ["--help"]

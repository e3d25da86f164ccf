# The servers of lab/server_image, and more from Debian. Two layers keep a change to one list cheap.
FROM benchmark-servers
RUN apt-get update && apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
      curl ffmpeg libfcgi-bin libnginx-mod-http-lua npm python3-celery python3-redis python3-uvicorn \
      supervisor tini \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
RUN apt-get update && apt-get install --yes --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \
      mariadb-server puma unicorn uwsgi-core uwsgi-plugin-python3 \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb

# Real servers in an image whose name reveals none of them.
FROM python:3.15-slim
RUN apt-get update \
 && apt-get install --yes --no-install-recommends nginx pgbouncer postgresql redis-server \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /var/lib/postgresql/*
RUN ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin/ \
 && install -d --owner postgres /data \
 && setpriv --reuid postgres initdb --auth=trust --locale=C --no-sync /data \
 && echo 'host all all samenet trust' >>/data/pg_hba.conf \
 && echo '"postgres" ""' >/users.txt \
 && printf '%s\n' '[databases]' '* = host=one' '[pgbouncer]' 'listen_addr = *' 'listen_port = 5432' \
      'unix_socket_dir =' 'auth_type = trust' 'auth_file = /users.txt' >/pool.ini \
 && printf '#!/bin/sh\nexec "$@"\n' >/entrypoint.sh && chmod +x /entrypoint.sh
ENTRYPOINT ["/entrypoint.sh"]

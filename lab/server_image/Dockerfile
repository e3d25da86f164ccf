# Debian's servers in one image, because the lab has no registry.
# Some of them need Debian's own Python, which the lab's base image has.
FROM evictd-lab-base
RUN apt-get update && apt-get install --yes --no-install-recommends \
      gunicorn nginx node-pg nodejs php-fpm php-pgsql postgresql python3-psycopg2 redis-server \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb /var/lib/postgresql/*
RUN ln -s /usr/lib/postgresql/*/bin/* /usr/local/bin/ \
 && ln -s /usr/sbin/php-fpm* /usr/local/bin/php-fpm \
 && install -d --owner postgres /data \
 && setpriv --reuid postgres initdb --auth=trust --locale=C --no-sync /data \
 && echo 'host all all samenet trust' >>/data/pg_hba.conf
RUN apt-get update && apt-get install --yes --no-install-recommends apache2-bin libapache2-mod-php \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb
RUN apt-get update && apt-get install --yes --no-install-recommends libnginx-mod-http-perl \
 && rm -rf /var/lib/apt/lists/* /var/cache/apt/archives/*.deb

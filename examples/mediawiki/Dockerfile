FROM debian:12-slim AS db
RUN apt-get update && apt-get install -y --no-install-recommends postgresql-15 \
  && pg_dropcluster 15 main && apt-get clean && rm -r /var/lib/apt/lists/*
# A new volume inherits the owner of this directory.
RUN install -d -o postgres /data
COPY database.sh /
ENV PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin
USER postgres
# After SIGTERM, PostgreSQL would wait for its clients to disconnect.
STOPSIGNAL SIGINT
CMD ["sh", "/database.sh"]

FROM debian:12-slim AS app
RUN apt-get update \
  && apt-get install -y --no-install-recommends apache2 libapache2-mod-php mediawiki php-apcu php-gd php-pgsql \
  && apt-get clean && rm -r /var/lib/apt/lists/*
COPY apache.conf schema.sh worker.sh /
COPY LocalSettings.php /etc/mediawiki/
ENV MW_INSTALL_PATH=/var/lib/mediawiki
WORKDIR /var/lib/mediawiki
USER www-data
# Without this cache, each new container would build it during its first request.
RUN php maintenance/rebuildLocalisationCache.php --lang=en --no-database
CMD ["/usr/sbin/apache2", "-f", "/apache.conf", "-DFOREGROUND"]

# The first stage has the variables, the paths and the UID of Docker Hub's postgres image.
FROM debian:12-slim AS db
RUN groupadd --gid 999 postgres && useradd --uid 999 --gid 999 postgres \
  && apt-get update && apt-get install -y --no-install-recommends postgresql-15 \
  && pg_dropcluster 15 main && apt-get clean && rm -r /var/lib/apt/lists/*
ENV PATH=/usr/lib/postgresql/15/bin:/usr/bin:/bin PGDATA=/var/lib/postgresql/data
RUN install -d -o postgres -g postgres -m 0700 /var/lib/postgresql/data
COPY database.sh /
USER postgres
VOLUME /var/lib/postgresql/data
STOPSIGNAL SIGINT
CMD ["sh", "/database.sh"]

FROM debian:12-slim AS app
RUN apt-get update && apt-get install -y --no-install-recommends tryton-server python3-psycopg2 \
  && apt-get clean && rm -r /var/lib/apt/lists/*
ENV TRYTOND_WEB__LISTEN=0.0.0.0:8000 TRYTOND_DATABASE__PATH=/data
USER 1000:1000
STOPSIGNAL SIGINT
CMD ["trytond"]

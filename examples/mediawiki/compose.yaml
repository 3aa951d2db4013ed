# MediaWiki with PostgreSQL, which keeps running when any one of three machines fails. README.md has the steps.
name: mediawiki

x-mediawiki: &mediawiki
  image: mediawiki-app
  init: true
  environment:
    WIKI_HOST: ${WIKI_HOST:?set it to the wiki's host name}
    WIKI_NAME: ${WIKI_NAME:-Wiki}
  secrets: [db-password, secret-key]

services:
  db:
    image: mediawiki-db
    build: { context: ., target: db }
    restart: always
    secrets: [db-password]
    volumes: [database:/data]
    healthcheck:
      test: [CMD, pg_isready, --host=127.0.0.1]
    x-muster-copies: 2
    x-muster-storage: ${DB_STORAGE:-5Gi}
    x-muster-failover: fast

  schema:
    <<: *mediawiki
    build: { context: ., target: app }
    command: [sh, /schema.sh]
    secrets: [db-password, secret-key, admin-password]
    depends_on:
      db: { condition: service_healthy }

  web:
    <<: *mediawiki
    restart: always
    # Apache finishes its open requests after this signal.
    stop_signal: SIGWINCH
    expose: [8080]
    volumes: [uploads:/var/lib/mediawiki/images]
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8080"]
    depends_on:
      schema: { condition: service_completed_successfully }
    deploy: { replicas: 2 }
    x-muster-hosts: ["${WIKI_HOST}"]

  worker:
    <<: *mediawiki
    restart: always
    command: [sh, /worker.sh]
    volumes: [uploads:/var/lib/mediawiki/images]
    depends_on:
      schema: { condition: service_completed_successfully }

volumes:
  database:
  uploads:
    x-muster-copies: 2
    x-muster-storage: ${UPLOADS_STORAGE:-5Gi}
    x-muster-failover: fast

secrets:
  admin-password: { environment: ADMIN_PASSWORD }
  db-password: { environment: DB_PASSWORD }
  secret-key: { environment: SECRET_KEY }

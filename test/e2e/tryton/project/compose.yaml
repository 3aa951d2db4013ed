x-muster-secrets: [DB_PASSWORD, ADMIN_PASSWORD]

x-tryton: &tryton
  image: example/tryton:6.0
  volumes: [./data:/data]

services:
  db:
    image: example/postgres:15
    environment:
      POSTGRES_DB: books
      POSTGRES_PASSWORD: ${DB_PASSWORD}
    volumes: [db:/var/lib/postgresql/data]
    healthcheck:
      test: pg_isready -h 127.0.0.1
      interval: 2s
      retries: 60
    restart: unless-stopped
  schema:
    <<: *tryton
    command:
      [
        sh,
        -c,
        "printenv ADMIN_PASSWORD >/tmp/password && exec trytond-admin -d books --all --email admin@example.org",
      ]
    environment:
      TRYTOND_DATABASE__URI: postgresql://postgres:${DB_PASSWORD}@db/
      TRYTONPASSFILE: /tmp/password
      ADMIN_PASSWORD: ${ADMIN_PASSWORD}
    depends_on:
      db: { condition: service_healthy }
  web:
    <<: *tryton
    environment:
      TRYTOND_DATABASE__URI: postgresql://postgres:${DB_PASSWORD}@db/
    ports: ["${PORT}:8000"]
    depends_on:
      schema: { condition: service_completed_successfully }
    restart: unless-stopped

volumes:
  db:

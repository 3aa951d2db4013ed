# Wiki.js with PostgreSQL. The first user to open port 3000 gets the setup page.
# "change-me" is a placeholder. README.md shows how to set a real password without writing it to a file.
name: wiki-db
image: postgres:17.6
env:
  POSTGRES_DB: wiki
  POSTGRES_USER: wiki
  POSTGRES_PASSWORD_FILE: /run/secrets/password
# Use a secret file for the password: it is stored encrypted, while `muster inspect` shows all environment variables.
files:
  - { path: /run/secrets/password, secret: true, content: change-me, owner: postgres }
# Two machines keep the volume. In a fleet of three or more, the database survives the loss of any one machine.
copies: 2
mounts: [data:/var/lib/postgresql/data]
ports: [5432]
probes:
  readiness: { tcp: 5432, period: 1s }
# Only the wiki may connect to the database. If you apply with `-n`, use that namespace here too.
private: true
allow: [default/wiki]
---
name: wiki
image: requarks/wiki:2.5.303
after: { wiki-db: ready }
env:
  DB_TYPE: postgres
  DB_HOST: wiki-db # This name reaches the database from every machine.
  DB_PORT: 5432
  DB_NAME: wiki
  DB_USER: wiki
  DB_PASS_FILE: /run/secrets/password
files:
  - { path: /run/secrets/password, secret: true, content: change-me }
# Pages and uploads are in the database, so the image's VOLUME is disposable, and the wiki may run on any machine.
mounts: [tmpfs:/wiki/data/content]
ports: [3000:3000]
probes:
  readiness: { http: 3000/healthz, period: 2s }
init: true

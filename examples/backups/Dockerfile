# The image for the examples in this folder. Set DATABASE to postgresql, mariadb-server or sqlite3.
FROM debian:12-slim
ARG DATABASE
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates rclone restic $DATABASE
# A new volume inherits the owner of this directory.
RUN install -d -o nobody /data
USER nobody

FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends syslog-ng-core
COPY syslog-ng.conf /etc/syslog-ng/
CMD ["syslog-ng", "--foreground", "--stderr", "--no-caps"]

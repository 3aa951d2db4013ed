# Runs syslog-ng on every machine, and sends the logs of all containers to a syslog server.
name: shipper
# The shipper reads the logs of all namespaces, so give editors no access to this one.
namespace: logging
image: log-shipper:1
pull: never
place: { everywhere: true }
env: { SYSLOG_HOST: logs.example.org, SYSLOG_PORT: 514, NODE: $(MUSTER_NODE) }
expand: true
# If the server is a process or a private port on a machine of the fleet, add reach: [machines].
mounts:
  - /var/lib/muster/containers:/containers:ro
  # The position in each log, and the lines that the server has not received yet.
  - state:/var/lib/syslog-ng
# Two instances must not use one state file.
update: { order: stop-first }

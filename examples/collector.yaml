# Runs the Prometheus node exporter on every machine, including machines that join later.
name: collector
image: prom/node-exporter:v1.9.1
place: { everywhere: true }
# The exporter measures the host, so it needs the host's network, processes and file systems.
network: host
pid: host
mounts: ["/:/host:ro,slave"]
command: [--path.rootfs=/host]
# This is a host port without authentication. Protect it with your firewall's input rules.
ports: [9100]
probes:
  readiness: { http: 9100/, period: 2s }
resources: { memory: 128Mi, memoryReservation: 32Mi }

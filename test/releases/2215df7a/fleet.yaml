# What the stored fleet runs. The image has only links: /bin/busybox is that of the machine.
# Volumes and files are below /kept, where the test reads them.
name: web
replicas: 3
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; httpd -p 80 -h /kept; sleep 86400 & wait"]
env: { GREETING: hello }
ports: ["8080:80"]
resources: { memory: 64Mi }
probes: { readiness: { tcp: 80, period: 200ms, timeout: 200ms } }
files: [{ path: /kept/page, content: a page }]
mounts: ["/bin/busybox:/bin/busybox:ro"]
---
name: db
namespace: office
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]
guarantee: exclusive
aliases: [database]
allow: [default/web]
files: [{ path: /kept/password, content: no real pässword, secret: true }]
mounts: ["/bin/busybox:/bin/busybox:ro", { volume: tables, target: /kept/tables, shared: true }]
---
name: worker
namespace: office
replicas: 2
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]
private: true
place: { on: [disk=fast], tolerate: [loud] }
update: { parallel: 1 }
mounts: ["/bin/busybox:/bin/busybox:ro", { volume: notes, target: /kept/notes, perReplica: true }]
---
name: job
image: stored.invalid/shell:1
command: [sh, -c, "exit 0"]
restart: never
mounts: ["/bin/busybox:/bin/busybox:ro"]
---
# The script moves its volume to another machine, and sets the secret and the config.
name: desk
namespace: office
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]
hosts: [{ host: desk.example.org, port: 80 }]
files: [{ path: /kept/password, from: password }, { path: /kept/desk.conf, from: desk.conf }]
update: { watch: 1s }
mounts: ["/bin/busybox:/bin/busybox:ro", { volume: drawer, target: /kept/drawer }]
---
# Its schedule is due in leap years only, and a missed time starts nothing. The script starts one run.
name: report
namespace: office
image: stored.invalid/shell:1
command: [sh, -c, "echo the report is done"]
job: { schedule: "30 2 29 2 *", timeZone: Europe/Berlin, startWithin: 1m }
mounts: ["/bin/busybox:/bin/busybox:ro"]
---
name: ledger
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; sleep 86400 & wait"]
copies: 2
storage: 64Mi
mounts: ["/bin/busybox:/bin/busybox:ro", { volume: rows, target: /kept/rows }]
---
# The long idle time keeps the replica awake while the test reads its files.
name: sleeper
image: stored.invalid/shell:1
command: [sh, -c, "trap 'exit 0' TERM; httpd -p 80 -h /kept; sleep 86400 & wait"]
ports: ["8081:80"]
scale: { min: 0, idle: 1h }
files: [{ path: /kept/page, content: a page }]
mounts: ["/bin/busybox:/bin/busybox:ro"]

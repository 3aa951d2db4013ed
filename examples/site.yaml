# Three replicas of a web page that shows which replica served it: curl localhost:8080
name: site
replicas: 3
image: busybox:1.37
command:
  - sh
  - -c
  - echo "hello from $(hostname)" > /www/index.html && cat /www/index.html && exec httpd -f -p 80 -h /www
mounts: [tmpfs:/www:1Mi]
# Every machine forwards port 8080 to a ready replica, wherever that replica runs.
# The port admits only private clients. For the Internet, write 0.0.0.0:8080:80.
ports: [8080:80]
probes:
  readiness: { http: 80/, period: 1s }
# As PID 1, httpd would ignore SIGTERM, and every stop would take ten seconds.
init: true
resources: { memory: 32Mi }

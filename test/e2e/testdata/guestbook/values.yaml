image: idle:1
replicas: 1
# A page shows the greeting, from a Secret, and the version, from the Deployment.
greeting: hello
version: 1
# Shell commands that run before the web server starts.
prelude: trap 'exit 0' TERM
# Each replica crashes for this long after its first start.
crashSeconds: 0
progressDeadlineSeconds: 600
# With a database, each request adds a row with its query string.
database: false
storageClass: standard
# The host name of an Ingress.
host: ""
nodePort: 0

# Edit the page and apply again. The file changes in the running replicas.
apiVersion: v1
kind: ConfigMap
metadata:
  name: greeter-pages
data:
  index.html: |
    hello from a ConfigMap

# A web server in a VM. Its page is the release of the kernel on which it runs.
apiVersion: apps/v1
kind: Deployment
metadata: {name: vm}
spec:
  selector: {matchLabels: {app: vm}}
  template:
    metadata: {labels: {app: vm}}
    spec:
      runtimeClassName: vm
      containers:
        - name: web
          image: busybox:1.37
          command: [sh, -c, "trap 'exit 0' TERM; uname -r > /tmp/index.html; httpd -f -p 80 -h /tmp & wait"]
          resources: {limits: {memory: 64Mi}}
          readinessProbe: {tcpSocket: {port: 80}, periodSeconds: 5, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: vm}
spec:
  selector: {app: vm}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: vm}
spec:
  rules:
    - host: vm.example.org
      http:
        paths: [{path: /, pathType: Prefix, backend: {service: {name: vm, port: {number: 80}}}}]

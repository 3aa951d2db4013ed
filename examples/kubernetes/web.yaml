# Two replicas of a web page that comes from a ConfigMap: curl localhost:30080
apiVersion: apps/v1
kind: Deployment
metadata:
  name: greeter
spec:
  replicas: 2
  selector:
    matchLabels: { app: greeter }
  template:
    metadata:
      labels: { app: greeter }
    spec:
      containers:
        - name: httpd
          image: busybox:1.37
          # As PID 1, httpd would ignore SIGTERM.
          command: [sh, -c, "trap exit TERM; httpd -f -v -p 8080 -h /www & wait"]
          ports:
            - { name: http, containerPort: 8080 }
          readinessProbe:
            httpGet: { path: /, port: http }
            periodSeconds: 2
          resources:
            limits: { memory: 32Mi }
          securityContext: { runAsUser: 1000, readOnlyRootFilesystem: true }
          volumeMounts:
            - { name: pages, mountPath: /www }
      volumes:
        - name: pages
          configMap: { name: greeter-pages }
---
apiVersion: v1
kind: Service
metadata:
  name: greeter
spec:
  type: NodePort
  selector: { app: greeter }
  ports:
    - { port: 80, targetPort: http, nodePort: 30080 }

apiVersion: v1
kind: ServiceAccount
metadata: { name: reader }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: reader }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
subjects: [{ kind: ServiceAccount, name: reader, namespace: kubectl }]
---
apiVersion: v1
kind: Service
metadata: { name: greeter }
spec: { clusterIP: None, selector: { app: greeter }, ports: [{ port: 8080 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: greeter }
spec:
  replicas: 2
  serviceName: greeter
  selector: { matchLabels: { app: greeter } }
  template:
    metadata: { labels: { app: greeter } }
    spec:
      serviceAccountName: reader
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: curl:1
          command: [sh, -c, "echo hello from $HOSTNAME | tee /index.html; exec httpd -f -p 8080 -h /"]
          ports: [{ containerPort: 8080 }]

apiVersion: v1
kind: ServiceAccount
metadata: { name: client }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: { name: client }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit }
subjects: [{ kind: ServiceAccount, name: client, namespace: shop }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: only-prometheus }
spec:
  podSelector: {}
  ingress: [{ from: [{ podSelector: { matchLabels: { app: prometheus } } }] }]
---
apiVersion: v1
kind: ConfigMap
metadata: { name: files }
data:
  metrics: "visits 1\n"
  prometheus.yml: |
    global: { scrape_interval: 3s }
    scrape_configs:
      - job_name: pods
        kubernetes_sd_configs: [{ role: pod }]
        relabel_configs: &annotated
          - { source_labels: [__meta_kubernetes_pod_annotation_scrape], regex: web, action: keep }
      - job_name: endpoints
        kubernetes_sd_configs: [{ role: endpoints, namespaces: { own_namespace: true } }]
        relabel_configs: *annotated
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { selector: { app: web }, ports: [{ port: 80, targetPort: 8080 }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web }, annotations: { scrape: web } }
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{ name: files, configMap: { name: files } }]
      containers:
        - name: main
          image: clients:1
          command: [httpd, -f, -p, "8080", -h, /files]
          ports: [{ containerPort: 8080 }]
          volumeMounts: [{ name: files, mountPath: /files }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: prometheus }
spec:
  selector: { matchLabels: { app: prometheus } }
  template:
    metadata: { labels: { app: prometheus } }
    spec:
      serviceAccountName: client
      volumes: [{ name: files, configMap: { name: files } }, { name: data, emptyDir: {} }]
      containers:
        - name: main
          image: clients:1
          command: [prometheus-upstream, --config.file=/files/prometheus.yml, --storage.tsdb.path=/data]
          securityContext: { readOnlyRootFilesystem: true }
          volumeMounts: [{ name: files, mountPath: /files }, { name: data, mountPath: /data }]
---
# Without controllers, the program only runs client-go's leader election.
apiVersion: apps/v1
kind: Deployment
metadata: { name: candidate }
spec:
  replicas: 3
  selector: { matchLabels: { app: candidate } }
  template:
    metadata: { labels: { app: candidate } }
    spec:
      serviceAccountName: client
      containers:
        - name: main
          image: clients:1
          command:
            - kube-controller-manager
            - --controllers=-ttl
            - --secure-port=0
            - --leader-elect-resource-namespace=shop
            - --leader-elect-resource-name=leader

# Three NATS servers with JetStream. None is ready before they have found each other and elected a leader.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: bus}
spec:
  replicas: 3
  serviceName: bus-peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: bus}}
  template:
    metadata: {labels: {app: bus}}
    spec:
      securityContext: {runAsUser: 1000, fsGroup: 1000}
      containers:
        - name: server
          image: nats:2
          args: [--config, /settings/server.conf, --name, $(POD), --pid, /state/pid]
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports:
            - {name: clients, containerPort: 4222}
            - {name: status, containerPort: 8222}
          readinessProbe: {httpGet: {path: /healthz, port: status}, periodSeconds: 1}
          volumeMounts:
            - {name: settings, mountPath: /settings}
            - {name: state, mountPath: /state}
            - {name: streams, mountPath: /streams}
      volumes:
        - {name: settings, configMap: {name: bus}}
        - {name: state, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: streams}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: bus}
data:
  server.conf: |
    http: 8222
    jetstream { store_dir: /streams }
    cluster {
      name: bus
      port: 6222
      routes: [
        "nats://bus-0.bus-peers:6222"
        "nats://bus-1.bus-peers.default.svc:6222"
        "nats://bus-2.bus-peers.default.svc.cluster.local:6222"
      ]
    }
---
apiVersion: v1
kind: Service
metadata: {name: bus-peers}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: bus}
  ports: [{name: routes, port: 6222}]
---
apiVersion: v1
kind: Service
metadata: {name: bus}
spec:
  selector: {app: bus}
  ports: [{port: 4222, targetPort: clients}]

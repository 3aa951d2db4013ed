# The objects that kubernetes.record.ts stores with each release.
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  {
    selector: { matchLabels: { app: web } },
    template:
      {
        metadata: { labels: { app: web }, annotations: { b: two, a: one } },
        spec:
          {
            restartPolicy: Always,
            containers:
              [
                {
                  name: main,
                  image: web,
                  ports: [{ name: http, containerPort: 8080 }, { containerPort: 9000, hostPort: 9000 }],
                  resources: { limits: { cpu: "0.5", memory: 1024Mi } },
                  envFrom: [{ configMapRef: { name: conf } }, { secretRef: { name: login } }],
                  env:
                    [
                      { name: A, value: $(password)! },
                      { name: B, valueFrom: { secretKeyRef: { name: login, key: user } } },
                      { name: C, valueFrom: { configMapKeyRef: { name: conf, key: color } } },
                    ],
                  readinessProbe: { httpGet: { port: http, httpHeaders: [{ name: Host, value: shop }] } },
                  livenessProbe: { grpc: { port: 9000 } },
                  lifecycle:
                    { preStop: { httpGet: { port: http, httpHeaders: [{ name: Host, value: shop }] } } },
                  volumeMounts:
                    [
                      { name: tmp, mountPath: /tmp },
                      { name: logs, mountPath: /logs },
                      { name: data, mountPath: /data },
                      { name: conf, mountPath: /conf },
                      { name: login, mountPath: /login },
                      { name: info, mountPath: /info },
                      { name: all, mountPath: /all },
                    ],
                },
              ],
            volumes:
              [
                { name: tmp, emptyDir: {} },
                { name: logs, hostPath: { path: /var/log } },
                { name: data, persistentVolumeClaim: { claimName: data } },
                { name: conf, configMap: { name: conf } },
                { name: login, secret: { secretName: login, items: [{ key: password, path: password }] } },
                {
                  name: info,
                  downwardAPI:
                    {
                      items:
                        [
                          { path: labels, fieldRef: { fieldPath: metadata.labels } },
                          { path: cpu, resourceFieldRef: { containerName: main, resource: limits.cpu } },
                        ],
                    },
                },
                {
                  name: all,
                  projected:
                    {
                      sources:
                        [
                          { configMap: { name: conf } },
                          { secret: { name: login } },
                          {
                            downwardAPI:
                              {
                                items:
                                  [
                                    { path: labels, fieldRef: { fieldPath: metadata.labels } },
                                    {
                                      path: cpu,
                                      resourceFieldRef: { containerName: main, resource: limits.cpu },
                                    },
                                  ],
                              },
                          },
                        ],
                    },
                },
              ],
            tolerations: [{ key: gpu }],
            dnsConfig: { options: [{ name: edns0 }] },
            hostAliases: [{ ip: 192.0.2.1, hostnames: [old] }],
            securityContext: { sysctls: [{ name: net.core.somaxconn, value: "99" }] },
            affinity:
              {
                podAntiAffinity:
                  {
                    preferredDuringSchedulingIgnoredDuringExecution:
                      [
                        {
                          weight: 1,
                          podAffinityTerm:
                            {
                              topologyKey: kubernetes.io/hostname,
                              labelSelector: { matchExpressions: [{ key: app, operator: In, values: [db] }] },
                            },
                        },
                      ],
                  },
                nodeAffinity:
                  {
                    preferredDuringSchedulingIgnoredDuringExecution:
                      [
                        {
                          weight: 2,
                          preference: { matchExpressions: [{ key: app, operator: In, values: [db] }] },
                        },
                      ],
                  },
              },
          },
      },
  }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  {
    selector: { matchLabels: { app: db } },
    template:
      {
        metadata: { labels: { app: db } },
        spec: { restartPolicy: Always, containers: [{ name: main, image: web }] },
      },
    serviceName: db,
  }
---
apiVersion: v1
kind: Pod
metadata: { labels: { app: debug }, name: debug }
spec:
  {
    restartPolicy: Always,
    containers:
      [
        {
          name: main,
          image: web,
          resources: { limits: { cpu: "1", ephemeral-storage: 1Gi } },
          ports: [{ containerPort: 81 }],
        },
      ],
    hostNetwork: true,
  }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: daemonset }
spec:
  {
    selector: { matchLabels: { app: daemonset } },
    template:
      {
        metadata: { labels: { app: daemonset } },
        spec: { restartPolicy: Always, containers: [{ name: main, image: web }] },
      },
  }
---
apiVersion: apps/v1
kind: ReplicaSet
metadata: { name: replicaset }
spec:
  {
    selector: { matchLabels: { app: replicaset } },
    template:
      {
        metadata: { labels: { app: replicaset } },
        spec: { restartPolicy: Always, containers: [{ name: main, image: web }] },
      },
  }
---
apiVersion: v1
kind: ReplicationController
metadata: { name: replicationcontroller }
spec:
  {
    template:
      {
        metadata: { labels: { app: replicationcontroller } },
        spec: { restartPolicy: Always, containers: [{ name: main, image: web }] },
      },
  }
---
apiVersion: batch/v1
kind: Job
metadata: { name: job }
spec:
  {
    template:
      {
        metadata: { labels: { app: job } },
        spec: { restartPolicy: Never, containers: [{ name: main, image: web }] },
      },
  }
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: cronjob }
spec:
  {
    schedule: "@daily",
    jobTemplate:
      {
        spec:
          {
            template:
              {
                metadata: { labels: { app: cronjob } },
                spec: { restartPolicy: Never, containers: [{ name: main, image: web }] },
              },
          },
      },
  }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { selector: { app: web }, ports: [{ port: 80, targetPort: 8080 }], type: LoadBalancer }
---
apiVersion: v1
kind: Service
metadata: { name: db }
spec: { selector: { app: db }, ports: [{ port: 80, targetPort: 8080 }], clusterIP: None }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: conf }
data: { size: large, color: red }
---
apiVersion: v1
kind: Secret
metadata: { name: login }
data: { user: YW5u, password: aHVudGVyMg== }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: web }
spec:
  {
    tls: [{ hosts: [shop.example] }],
    rules:
      [
        {
          host: shop.example,
          http:
            {
              paths:
                [{ path: /, pathType: Prefix, backend: { service: { name: web, port: { number: 80 } } } }],
            },
        },
      ],
  }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: db }
spec:
  {
    podSelector: { matchLabels: { app: db } },
    egress: [{}],
    ingress: [{ from: [{ podSelector: { matchLabels: { app: web } } }], ports: [{ port: 5432 }] }],
  }
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: { name: web }
spec: { maxReplicas: 4, scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: web } }
---
apiVersion: batch/v1
kind: Job
metadata: { name: migrate }
spec:
  ttlSecondsAfterFinished: 86400
  template:
    metadata: { labels: { chart: one } }
    spec:
      restartPolicy: OnFailure
      imagePullSecrets: [{ name: pull }]
      containers:
        [
          {
            name: main,
            image: job,
            envFrom: [{ secretRef: { name: login } }, { configMapRef: { name: conf } }],
          },
        ]
---
apiVersion: v1
kind: Pod
metadata: { name: once }
spec:
  {
    restartPolicy: Never,
    containers: [{ name: main, image: job, envFrom: [{ configMapRef: { name: conf } }] }],
  }
---
apiVersion: v1
kind: Secret
metadata: { name: pull }
type: kubernetes.io/dockerconfigjson
stringData: { .dockerconfigjson: '{"auths": {"registry.test": {"username": "ann", "password": "test"}}}' }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: settings }
data: { colour: green }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: files }
spec:
  { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 256Mi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: app }
spec:
  strategy: { type: Recreate }
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      imagePullSecrets: [{ name: pull }]
      containers:
        [
          {
            name: main,
            image: web,
            volumeMounts: [{ name: files, mountPath: /data }, { name: settings, mountPath: /settings }],
          },
        ]
      volumes:
        [
          { name: files, persistentVolumeClaim: { claimName: files } },
          { name: settings, configMap: { name: settings } },
        ]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: member }
spec:
  serviceName: member
  replicas: 2
  updateStrategy: { rollingUpdate: { partition: 1 } }
  selector: { matchLabels: { app: member } }
  template:
    metadata: { labels: { app: member } }
    spec:
      securityContext: { fsGroup: 2000 }
      containers: [{ name: main, image: web, volumeMounts: [{ name: state, mountPath: /data }] }]
  volumeClaimTemplates:
    [
      {
        metadata: { name: state },
        spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } },
      },
    ]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: site }
spec:
  selector: { matchLabels: { app: site } }
  template:
    metadata: { labels: { app: site } }
    spec:
      containers:
        - name: main
          image: web
          envFrom: [{ configMapRef: { name: conf } }, { secretRef: { name: login } }]
          env: [{ name: SELF, value: $(SITE_SERVICE_HOST) }]
---
apiVersion: v1
kind: Service
metadata: { name: site }
spec: { type: NodePort, selector: { app: site }, ports: [{ port: 80, nodePort: 30080 }] }
---
# Today's translation refuses a subPath in a file.
apiVersion: apps/v1
kind: Deployment
metadata: { name: odd, annotations: { before: 0.5.0 } }
spec:
  selector: { matchLabels: { app: odd } }
  template:
    metadata: { labels: { app: odd } }
    spec:
      containers:
        [{ name: main, image: web, volumeMounts: [{ name: host, mountPath: /host, subPath: part }] }]
      volumes: [{ name: host, hostPath: { path: /srv, type: File } }]

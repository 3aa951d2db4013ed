# Each document is a list of two versions of one object.
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, labels: {tier: front}, annotations: {note: "a < b & é"}, finalizers: [example.com/a, example.com/b]}
  spec:
    replicas: 0
    selector: {matchLabels: {app: web}}
    strategy: {rollingUpdate: {maxSurge: 2}}
    template:
      metadata: {labels: {app: web}, creationTimestamp: null}
      spec:
        serviceAccountName: web
        hostNetwork: false
        nodeSelector: {disk: ssd, zone: a}
        securityContext: {runAsUser: 0, supplementalGroups: [0, 44]}
        tolerations: [{key: spot, operator: Exists, tolerationSeconds: -1, effect: NoExecute}]
        containers:
          - name: web
            image: localhost:5000/web:1
            args: [serve, ""]
            ports: [{name: http, containerPort: 80}, {containerPort: 53, protocol: UDP}]
            env:
              - {name: A, value: "1"}
              - {name: B, value: ""}
              - {name: C, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            resources: {limits: {cpu: 0.5, memory: 1.5Gi}, requests: {memory: 1024Mi}}
            readinessProbe: {httpGet: {port: http}}
            livenessProbe: {tcpSocket: {port: 80}, periodSeconds: 3}
            volumeMounts: [{name: data, mountPath: /data}]
            securityContext: {capabilities: {drop: [ALL]}}
          - {name: proxy, image: "localhost:5000/proxy"}
        volumes: [{name: data, configMap: {name: web}}, {name: cache, emptyDir: {}}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web, finalizers: [example.com/c, example.com/b]}
  spec:
    selector: {matchLabels: {app: web}}
    strategy: {type: Recreate}
    template:
      metadata: {labels: {app: web, version: two}}
      spec:
        serviceAccountName: other
        nodeSelector: {disk: ssd}
        tolerations: []
        initContainers: [{name: prepare, image: "prepare:2"}]
        containers:
          - {name: logs, image: "logs:2", startupProbe: {grpc: {port: 90}}}
          - name: web
            image: localhost:5000/web:latest
            ports: [{name: http, containerPort: 8080, protocol: TCP}, {containerPort: 53}]
            env:
              - {name: C, value: fixed}
              - {name: D, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
              - {name: A, valueFrom: {secretKeyRef: {name: web, key: a}}}
            resources: {limits: {cpu: 2000m}}
            securityContext: {capabilities: {}}
            readinessProbe: {exec: {command: ["true"]}}
            volumeMounts: [{name: data, mountPath: /srv, readOnly: true}]
        volumes: [{name: cache, hostPath: {path: /var/cache}}, {name: data, secret: {secretName: web, defaultMode: 0400}}]
---
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db}
  spec: &spec
    serviceName: db
    selector: {matchExpressions: [{key: app, operator: In, values: [db]}]}
    template:
      metadata: {labels: {app: db}}
      spec: {containers: [{name: db, image: "db:1", volumeMounts: [{name: data, mountPath: /data}]}]}
    volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db}
  spec: {<<: *spec, replicas: 3, updateStrategy: {rollingUpdate: {partition: 2}}}
---
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent}
  spec: &spec
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec:
        hostNetwork: true
        containers: [{name: agent, image: agent, ports: [{containerPort: 9100}]}]
        volumes: [{name: token, projected: {sources: [{serviceAccountToken: {path: token}}]}}, {name: plain}]
- {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {<<: *spec, minReadySeconds: 5}}
---
- apiVersion: batch/v1
  kind: Job
  metadata: {name: once}
  spec: &spec
    template: {metadata: {labels: {app: once}}, spec: {restartPolicy: Never, containers: [{name: run, image: "run:1"}]}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: once}, spec: {<<: *spec, parallelism: 3, suspend: true}}
---
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: nightly}
  spec: &spec
    schedule: "0 3 * * *"
    jobTemplate: {spec: {template: {spec: {restartPolicy: OnFailure, containers: [{name: run, image: "run:1"}]}}}}
- {apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {<<: *spec, concurrencyPolicy: Forbid}}
---
- apiVersion: v1
  kind: Pod
  metadata: {name: single}
  spec: &spec
    hostNetwork: true
    containers: [{name: run, image: "run:1", ports: [{containerPort: 80}], resources: {limits: {cpu: 1}}}]
- {apiVersion: v1, kind: Pod, metadata: {name: single, labels: {a: b}}, spec: *spec}
---
- apiVersion: v1
  kind: ReplicationController
  metadata: {name: old}
  spec: {template: {metadata: {labels: {app: old}}, spec: &pod {containers: [{name: run, image: "run:1"}]}}}
- apiVersion: v1
  kind: ReplicationController
  metadata: {name: old}
  spec: {template: {metadata: {labels: {app: old, version: two}}, spec: {<<: *pod, serviceAccountName: old}}}
---
- apiVersion: v1
  kind: Service
  metadata: {name: web}
  spec: {selector: {app: web, track: stable}, ports: [{name: http, port: 80}, {name: admin, port: 81, targetPort: admin}]}
- apiVersion: v1
  kind: Service
  metadata: {name: web}
  spec:
    type: LoadBalancer
    sessionAffinity: ClientIP
    selector: {app: web}
    ports: [{name: admin, port: 82}, {name: http, port: 80, protocol: TCP, targetPort: 8080}]
---
- {apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {a: "1", constructor: "2", "10": "", "9": "x\n"}, binaryData: {b: AP8=}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {a: "2", __proto__: "3"}}
---
- {apiVersion: v1, kind: Secret, metadata: {name: web}, data: {a: YQ==, b: ""}, stringData: {c: one}}
- {apiVersion: v1, kind: Secret, metadata: {name: web}, data: {a: "Yg==\n"}, stringData: {c: two}}
---
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web}
  spec: {defaultBackend: {service: {name: web, port: {number: 80}}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web}
  spec:
    defaultBackend: &backend {service: {name: web, port: {name: http}}}
    rules: [{host: "*.example.com", http: {paths: [{path: /, pathType: Prefix, backend: *backend}]}}]
---
- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: db}, spec: {podSelector: {}, ingress: [{}]}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: db}
  spec: {podSelector: {matchLabels: {app: db}}, ingress: [{from: [{podSelector: {}}], ports: [{port: 5432}]}], egress: [{}]}
---
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web}
  spec: &spec {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 5}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: web}
  spec: {<<: *spec, minReplicas: 2, behavior: {scaleDown: {stabilizationWindowSeconds: 60}}}
---
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {minAvailable: 0, selector: {matchLabels: {app: web}}}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {maxUnavailable: 50%, selector: {matchLabels: {tier: front}}}}
---
- &binding {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: web}, roleRef: {kind: Role, name: web}}
- {<<: *binding, subjects: [{kind: User, name: ada}, {kind: ServiceAccount, name: web}]}
---
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {team: shop}}}
---
- {apiVersion: v1, kind: LimitRange, metadata: {name: small}, spec: {limits: [{type: Container, max: {cpu: 2}, min: {memory: 1M}}]}}
- {apiVersion: v1, kind: LimitRange, metadata: {name: small}, spec: {}}
---
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: small}, spec: {hard: {cpu: ".25", memory: 0.1Gi, pods: 1000, limits.memory: "129e6"}}}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: small}, spec: {hard: {cpu: 0m, memory: 0.5Ki, limits.memory: "1.5e3"}}}

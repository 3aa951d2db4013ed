apiVersion: v1
kind: List
items:
  - { apiVersion: v1, kind: ConfigMap, metadata: { name: web }, data: { MODE: one } }
  - { apiVersion: v1, kind: Secret, metadata: { name: web }, stringData: { KEY: hunter2 } }
  - { apiVersion: v1, kind: ServiceAccount, metadata: { name: web } }
  - apiVersion: v1
    kind: Service
    metadata: { name: web }
    spec: { type: LoadBalancer, selector: { app: web }, ports: [{ port: 81, targetPort: 8080 }] }
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata: { name: files }
    spec: &claim { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  - apiVersion: autoscaling/v2
    kind: HorizontalPodAutoscaler
    metadata: { name: web }
    spec: { scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: web }, maxReplicas: 1 }
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      selector: { matchLabels: { app: web } }
      template:
        metadata: { labels: { app: web } }
        spec:
          initContainers: [{ name: setup, image: job }]
          containers:
            - name: web
              image: web
              env: [{ name: PASSWORD, value: hunter2 }]
              envFrom: [{ configMapRef: { name: web } }, { secretRef: { name: web } }]
              resources: { requests: { cpu: 10m } }
  - apiVersion: apps/v1
    kind: StatefulSet
    metadata: { name: db }
    spec:
      selector: { matchLabels: { app: db } }
      volumeClaimTemplates: [{ metadata: { name: data }, spec: *claim }]
      template:
        metadata: { labels: { app: db } }
        spec: { containers: [{ name: db, image: web, volumeMounts: [{ name: data, mountPath: /data }] }] }
  - apiVersion: v1
    kind: Pod
    metadata: { name: single }
    spec: &pod { containers: [{ name: web, image: web }] }
  - apiVersion: apps/v1
    kind: DaemonSet
    metadata: { name: agent }
    spec:
      selector: { matchLabels: { app: agent } }
      template: { metadata: { labels: { app: agent } }, spec: *pod }
  - apiVersion: apps/v1
    kind: ReplicaSet
    metadata: { name: set }
    spec:
      selector: { matchLabels: { app: set } }
      template: { metadata: { labels: { app: set } }, spec: *pod }
  - apiVersion: v1
    kind: ReplicationController
    metadata: { name: legacy }
    spec: { template: { metadata: { labels: { app: legacy } }, spec: *pod } }
  - apiVersion: batch/v1
    kind: Job
    metadata: { name: once }
    spec: &job
      template: { spec: { restartPolicy: Never, containers: [{ name: job, image: job, command: [flood, "4"] }] } }
  - apiVersion: batch/v1
    kind: CronJob
    metadata: { name: leap }
    spec: { schedule: "0 0 29 2 *", jobTemplate: { spec: *job } }
  - apiVersion: networking.k8s.io/v1
    kind: Ingress
    metadata: { name: web }
    spec: { defaultBackend: { service: { name: web, port: { number: 81 } } } }
  - apiVersion: networking.k8s.io/v1
    kind: NetworkPolicy
    metadata: { name: db }
    spec: { podSelector: { matchLabels: { app: db } } }
  - apiVersion: policy/v1
    kind: PodDisruptionBudget
    metadata: { name: web }
    spec: { selector: { matchLabels: { app: web } }, maxUnavailable: 50% }
  - { apiVersion: v1, kind: LimitRange, metadata: { name: web }, spec: { limits: [{ type: Container }] } }
  - { apiVersion: v1, kind: ResourceQuota, metadata: { name: web }, spec: { hard: { pods: 9 } } }
  - { apiVersion: &rbac rbac.authorization.k8s.io/v1, kind: Role, metadata: { name: web } }
  - { apiVersion: *rbac, kind: ClusterRole, metadata: { name: "shop:web" } }
  - { apiVersion: *rbac, kind: RoleBinding, metadata: { name: web }, roleRef: { kind: Role, name: web } }
  - { apiVersion: *rbac, kind: ClusterRoleBinding, metadata: { name: web }, roleRef: { kind: ClusterRole, name: view } }
  - { apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: { name: high }, value: 9 }
  - { apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: fast }, provisioner: example.org/disk }
  - { apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: { name: web }, spec: { controller: example.org/web } }
  - apiVersion: v1
    kind: PersistentVolume
    metadata: { name: disk }
    spec: { accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, hostPath: { path: /srv/disk } }

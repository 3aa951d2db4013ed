# The fields of one object of each stored kind, except the workloads.
Service: { spec: { selector: { app: web }, ports: [{ port: 80, targetPort: 8080 }] } }
ConfigMap: { data: { key: value } }
Secret: { stringData: { key: value } }
PersistentVolumeClaim: { spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }
LimitRange: { spec: { limits: [{ type: PersistentVolumeClaim }] } }
HorizontalPodAutoscaler:
  spec: { scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: absent }, maxReplicas: 2 }
Ingress: { spec: { defaultBackend: { service: { name: absent, port: { number: 80 } } } } }
NetworkPolicy: { spec: { podSelector: { matchLabels: { app: absent } } } }
PodDisruptionBudget: { spec: { maxUnavailable: 1, selector: { matchLabels: { app: web } } } }
RoleBinding: { roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: reader } }
ClusterRoleBinding: { roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: reader } }
PersistentVolume:
  spec: { accessModes: [ReadWriteOnce], capacity: { storage: 1Gi }, storageClassName: manual, hostPath: { path: /srv/unused } }
IngressClass: { spec: { controller: example.org/ingress } }
PriorityClass: { value: 1 }
StorageClass: { provisioner: example.org/disk }
Lease: { spec: { holderIdentity: first } }

/** The rules for the fields of a pod and of a claim. */
import { each, harmful, ignored, refused, supported, unenforced, type Rules } from "./rule.ts";

const requirement = supported("key operator values");
export const labelSelector: Rules = { matchLabels: "supported", matchExpressions: requirement };

const downwardValue: Rules = {
  fieldRef: { fieldPath: "supported", apiVersion: refused("use v1", "v1") },
  resourceFieldRef: supported("containerName resource divisor"),
};

const host = refused("requests go to the pod's own address; remove the field, or use exec");
const actions: Rules = {
  exec: supported("command"),
  httpGet: { ...supported("path port scheme"), httpHeaders: supported("name value"), host },
};

const probe: Rules = {
  ...actions,
  ...supported("initialDelaySeconds periodSeconds timeoutSeconds successThreshold failureThreshold"),
  tcpSocket: { port: "supported", host },
  grpc: supported("port service"),
  terminationGracePeriodSeconds: "supported",
};

const ownProfile = harmful("Muster applies only its own profile; use the type RuntimeDefault");
const security: Rules = {
  ...supported("runAsUser runAsGroup runAsNonRoot"),
  seccompProfile: { type: "supported", localhostProfile: ownProfile },
  seLinuxOptions: unenforced("Muster sets no SELinux labels"),
  appArmorProfile: {
    type: ignored("Muster's own AppArmor profile applies", "RuntimeDefault", "Localhost"),
    localhostProfile: ownProfile,
  },
  windowsOptions: "informational",
};

const deviceClaims = refused("remove the field, or use devices in a Muster manifest");

const container: Rules = {
  ...supported("name image imagePullPolicy command args workingDir stdin stdinOnce tty restartPolicy"),
  ...each("startupProbe readinessProbe livenessProbe", probe),
  env: {
    ...supported("name value"),
    valueFrom: {
      ...downwardValue,
      ...each("configMapKeyRef secretKeyRef", supported("name key optional")),
      fileKeyRef: refused("read the file in the container's command"),
    },
  },
  envFrom: { prefix: "supported", ...each("configMapRef secretRef", supported("name optional")) },
  ports: supported("name containerPort protocol hostPort hostIP"),
  resources: { ...supported("limits requests"), claims: deviceClaims },
  lifecycle: {
    stopSignal: "supported",
    ...each("postStart preStop", {
      ...actions,
      sleep: supported("seconds"),
      tcpSocket: ignored("Kubernetes does not run such a hook either"),
    }),
  },
  securityContext: {
    ...security,
    ...supported("privileged readOnlyRootFilesystem allowPrivilegeEscalation"),
    capabilities: supported("add drop"),
    procMount: refused("only a privileged container has an unmasked /proc", "Default"),
  },
  volumeMounts: {
    ...supported("name mountPath readOnly subPath subPathExpr mountPropagation"),
    recursiveReadOnly: unenforced(
      "nested mounts are read-only only if the node supports it",
      "Disabled",
      "IfPossible",
    ),
  },
  volumeDevices: refused("mount the volume as a file system"),
  resizePolicy: ignored("a change of resources replaces the replicas"),
  restartPolicyRules: refused("use the pod's restartPolicy"),
  terminationMessagePath: "supported",
  terminationMessagePolicy: "informational",
};

export const claimSpec: Rules = {
  ...supported("accessModes storageClassName"),
  resources: {
    requests: "supported",
    limits: ignored("only a replicated volume has a size, which requests sets"),
  },
  volumeMode: refused("use Filesystem", "Filesystem"),
  ...each("dataSource dataSourceRef", refused("a volume starts empty; fill it in an init container")),
  // The writer reads these fields, in claims/bind.ts.
  ...each("volumeName selector", "informational"),
  volumeAttributesClassName: ignored("volumes have no attribute classes"),
};

const keys: Rules = { optional: "supported", items: supported("key path mode") };
const downwardFiles: Rules = { items: { ...downwardValue, ...supported("path mode") } };

const volume: Rules = {
  name: "supported",
  emptyDir: supported("medium sizeLimit"),
  hostPath: supported("path type"),
  persistentVolumeClaim: supported("claimName readOnly"),
  ephemeral: {
    volumeClaimTemplate: {
      metadata: "informational",
      spec: {
        ...claimSpec,
        accessModes: "informational",
        ...each(
          "volumeName selector",
          harmful("an ephemeral volume starts empty; use a PersistentVolumeClaim"),
        ),
        ...each(
          "resources storageClassName",
          ignored("an ephemeral volume is a directory on the node, like an emptyDir"),
        ),
      },
    },
  },
  configMap: { ...keys, ...supported("name defaultMode") },
  secret: { ...keys, ...supported("secretName defaultMode") },
  downwardAPI: { ...downwardFiles, defaultMode: "supported" },
  projected: {
    defaultMode: "supported",
    sources: {
      ...each("configMap secret", { ...keys, name: "supported" }),
      downwardAPI: downwardFiles,
      serviceAccountToken: {
        ...supported("path audience"),
        expirationSeconds: unenforced(
          "a token is valid for as long as its workload and its account exist",
          3600,
          3607,
        ),
      },
      ...each("clusterTrustBundle podCertificate", refused("put the certificates in a Secret")),
    },
  },
  ...each(
    `awsElasticBlockStore azureDisk azureFile cephfs cinder csi fc flexVolume flocker gcePersistentDisk gitRepo
    glusterfs image iscsi nfs photonPersistentDisk portworxVolume quobyte rbd scaleIO storageos vsphereVolume`,
    (field) =>
      field.error(
        "this volume type is not supported: use a PersistentVolumeClaim, or a network or CSI volume in a Muster manifest",
      ),
  ),
};

const nodeTerm = each("matchExpressions matchFields", requirement);
const podTerm: Rules = {
  ...supported("topologyKey namespaces"),
  labelSelector,
  namespaceSelector: (field) => field.note("is ignored: only pods of the same namespace are considered"),
  ...each("matchLabelKeys mismatchLabelKeys", ignored("only labelSelector selects the pods")),
};

export const podSpec: Rules = {
  ...supported(`restartPolicy terminationGracePeriodSeconds activeDeadlineSeconds runtimeClassName nodeName
    nodeSelector hostNetwork hostPID hostIPC hostUsers hostname subdomain dnsPolicy serviceAccount
    serviceAccountName automountServiceAccountToken`),
  containers: container,
  initContainers: container,
  volumes: volume,
  securityContext: {
    ...security,
    ...supported("fsGroup supplementalGroups"),
    sysctls: supported("name value"),
    fsGroupChangePolicy: "supported",
    seLinuxChangePolicy: "informational",
    supplementalGroupsPolicy: "supported",
  },
  affinity: {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: nodeTerm },
      preferredDuringSchedulingIgnoredDuringExecution: { weight: "supported", preference: nodeTerm },
    },
    ...each("podAffinity podAntiAffinity", {
      requiredDuringSchedulingIgnoredDuringExecution: podTerm,
      preferredDuringSchedulingIgnoredDuringExecution: { weight: "supported", podAffinityTerm: podTerm },
    }),
  },
  tolerations: {
    key: "supported",
    // Muster's taints have only a name.
    ...each("operator value effect", "informational"),
    tolerationSeconds: ignored("a toleration does not expire", 300),
  },
  topologySpreadConstraints: "supported",
  hostAliases: supported("ip hostnames"),
  dnsConfig: { ...supported("nameservers searches"), options: supported("name value") },
  // A reference to one of these variables gets its own note.
  enableServiceLinks: "supported",
  imagePullSecrets: supported("name"),
  ...each(
    "priorityClassName priority preemptionPolicy",
    ignored("the pods have Muster's normal priority", 0, "PreemptLowerPriority"),
  ),
  schedulerName: ignored("Muster places the replicas itself", "default-scheduler"),
  readinessGates: ignored("only probes decide whether a pod is ready"),
  overhead: ignored("Muster accounts for the overhead of its runtimes itself"),
  resources: { ...supported("limits requests"), claims: deviceClaims },
  os: { name: refused("all nodes run Linux", "linux") },
  shareProcessNamespace: "supported",
  resourceClaims: deviceClaims,
  schedulingGates: refused("remove the gates, and scale the workload to 0 until it may run"),
  ephemeralContainers: refused("use kubectl exec"),
  setHostnameAsFQDN: refused("remove the field; hostname -f prints the full name", false),
  hostnameOverride: refused("use hostname"),
};

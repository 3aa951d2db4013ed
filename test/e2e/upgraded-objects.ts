/** The Kubernetes objects that kubernetes-fleet-upgrade.test.ts stores with earlier releases. */
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { registryHost } from "./fleet.ts";

const image = `${registryHost}/idle:1`;
const pem = selfSigned("web", "web.example.org");
const replicated = { storageClassName: "replicated" };
const accessModes = ["ReadWriteOnce"];

const object = (apiVersion: string, kind: string, name: string, body: object) => ({
  apiVersion,
  kind,
  metadata: { name },
  ...body,
});
const selectorOf = (app: string) => ({ matchLabels: { app } });
const claimSpec = (more: object) => ({ accessModes, resources: { requests: { storage: "128Mi" } }, ...more });
const claim = (name: string, more = {}) =>
  object("v1", "PersistentVolumeClaim", name, { spec: claimSpec(more) });
const mounting = (claimName: string) => ({
  volumes: [{ name: "data", persistentVolumeClaim: { claimName } }],
});

function template(app: string, pod = {}, container = {}) {
  const containers = [
    { name: "main", image, volumeMounts: [{ name: "data", mountPath: "/data" }], ...container },
  ];
  const securityContext = { runAsUser: 1001, runAsGroup: 1001, fsGroup: 2000 };
  return {
    metadata: { labels: { app } },
    spec: { terminationGracePeriodSeconds: 1, securityContext, containers, ...pod },
  };
}

function deployment(name: string, pod: object, container = {}) {
  return object("apps/v1", "Deployment", name, {
    spec: { selector: selectorOf(name), template: template(name, pod, container) },
  });
}

function statefulSet(name: string, more: object, storage = {}) {
  const volumeClaimTemplates = [{ metadata: { name: "data" }, spec: claimSpec(storage) }];
  return object("apps/v1", "StatefulSet", name, {
    spec: {
      serviceName: name,
      selector: selectorOf(name),
      template: template(name),
      volumeClaimTemplates,
      ...more,
    },
  });
}

/** Each start appends the job's name to /data/runs. */
function job(name: string, seconds: number) {
  const command = ["sh", "-c", `echo ${name} >>/data/runs; sleep ${seconds}`];
  const pod = { restartPolicy: "OnFailure", imagePullSecrets: [{ name: "pull" }], ...mounting("runs") };
  return { spec: { ttlSecondsAfterFinished: 1, template: template(name, pod, { command }) } };
}

function cronJob(name: string, suspend: boolean) {
  return object("batch/v1", "CronJob", name, {
    spec: { schedule: "* * * * *", concurrencyPolicy: "Forbid", suspend, jobTemplate: job(name, 9000) },
  });
}

export function claimWithUser(name: string, storage = {}) {
  return [claim(name, storage), deployment(name, mounting(name))];
}

/** Version 2 scales `plain` down, and leaves an update of `manual` pending. `path` is a directory of the host. */
export function namespaceObjects(path: string, version: 1 | 2) {
  const backend = { service: { name: "web", port: { number: 80 } } };
  const login = { auths: { [registryHost]: { username: "ann", password: "test" } } };
  return [
    statefulSet("plain", {
      replicas: 3 - version,
      persistentVolumeClaimRetentionPolicy: { whenScaled: "Delete", whenDeleted: "Delete" },
    }),
    statefulSet("copied", {}, replicated),
    statefulSet("manual", {
      updateStrategy: { type: "OnDelete" },
      template: template("manual", {}, { env: [{ name: "VERSION", value: `${version}` }] }),
    }),
    ...claimWithUser("files"),
    ...claimWithUser("db", replicated),
    ...claimWithUser("bound", { storageClassName: "manual", volumeName: "disk" }),
    object("v1", "PersistentVolume", "disk", {
      spec: { storageClassName: "manual", accessModes, capacity: { storage: "1Gi" }, hostPath: { path } },
    }),
    deployment("host", { volumes: [{ name: "data", hostPath: { path, type: "DirectoryOrCreate" } }] }),
    deployment(
      "web",
      {
        initContainers: [{ name: "sidecar", image, restartPolicy: "Always" }],
        imagePullSecrets: [{ name: "pull" }],
        volumes: [{ name: "data", configMap: { name: "web" } }],
      },
      { envFrom: [{ configMapRef: { name: "web" } }] },
    ),
    object("v1", "ConfigMap", "web", { data: { COLOUR: "blue" } }),
    object("v1", "Secret", "pull", {
      type: "kubernetes.io/dockerconfigjson",
      stringData: { ".dockerconfigjson": JSON.stringify(login) },
    }),
    object("v1", "Secret", "tls", {
      type: "kubernetes.io/tls",
      stringData: { "tls.crt": pem, "tls.key": pem },
    }),
    object("v1", "Service", "web", {
      spec: { type: "NodePort", selector: { app: "web" }, ports: [{ port: 80, nodePort: 30080 }] },
    }),
    object("networking.k8s.io/v1", "Ingress", "web", {
      spec: {
        tls: [{ hosts: ["web.example.org"], secretName: "tls" }],
        rules: [{ host: "web.example.org", http: { paths: [{ path: "/", pathType: "Prefix", backend }] } }],
      },
    }),
    object("policy/v1", "PodDisruptionBudget", "web", {
      spec: { minAvailable: 1, selector: selectorOf("web") },
    }),
    object("networking.k8s.io/v1", "NetworkPolicy", "db", {
      spec: { podSelector: selectorOf("db"), policyTypes: ["Egress"] },
    }),
    claim("runs", { accessModes: ["ReadWriteMany"] }),
    object("batch/v1", "Job", "finished", job("finished", 0)),
    object("batch/v1", "Job", "working", job("working", 9000)),
    cronJob("suspended", true),
    cronJob("ticking", false),
  ];
}

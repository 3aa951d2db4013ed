/** Small Kubernetes manifests for tests and benchmarks. */

export const fileOf = (...documents: readonly string[]): string => `${documents.join("\n---\n")}\n`;

export const object = (kind: string, name: string, body = "", apiVersion = "v1"): string =>
  `apiVersion: ${apiVersion}\nkind: ${kind}\nmetadata: {name: ${name}}\n${body}`;

/** `container` is one more field of the container, on line 12. */
export const deployment = (name: string, container = "", replicas = 1): string =>
  object(
    "Deployment",
    name,
    `spec:
  selector: {matchLabels: {app: ${name}}}
  template:
    metadata: {labels: {app: ${name}}}
    spec:
      containers:
        - name: main
          image: web
          ${container}
  replicas: ${replicas}`,
    "apps/v1",
  );

export const service = (name: string, app: string, nodePort?: number): string =>
  object(
    "Service",
    name,
    nodePort === undefined
      ? `spec: {selector: {app: ${app}}, ports: [{port: 80}]}`
      : `spec: {selector: {app: ${app}}, type: NodePort, ports: [{port: 80, nodePort: ${nodePort}}]}`,
  );

export const secret = (password: string): string =>
  object("Secret", "db", `stringData: {PASSWORD: ${password}}`);

export const usesSecret = "envFrom: [{secretRef: {name: db}}]";

export const addressPolicy = object(
  "NetworkPolicy",
  "closed",
  "spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 0.0.0.0/0}}]}]}",
  "networking.k8s.io/v1",
);

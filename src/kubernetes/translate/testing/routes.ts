/** Builders of Ingresses, HTTPRoutes and TLS Secrets for tests. */
import type { KubernetesObject } from "../../object.ts";
import { object } from "./objects.ts";

export function ingress(
  { name = "web", host = "a.test", path = "/", type = "Prefix", secret = "", spec = "" },
  ...annotations: string[]
): KubernetesObject {
  const paths = `[{path: "${path}", pathType: ${type}, backend: {service: {name: ${name}, port: {number: 80}}}}]`;
  const tls = secret && `{hosts: ["${host}"], secretName: ${secret}}`;
  return object(
    "Ingress",
    name,
    `spec: {rules: [{host: "${host}", http: {paths: ${paths}}}], tls: [${tls}], ${spec}}`,
    annotations.map((one) => `nginx.ingress.kubernetes.io/${one}`).join(),
  );
}

export function httpRoute(
  rules = "{backendRefs: [{name: web, port: 80}]}",
  spec = "parentRefs: [{name: edge}], hostnames: [a.test]",
  name = "web",
): KubernetesObject {
  return object("HTTPRoute", name, `spec: {${spec}, rules: [${rules}]}`);
}

export function gateway(listeners: string): KubernetesObject {
  return object("Gateway", "edge", `spec: {gatewayClassName: muster, listeners: [${listeners}]}`);
}

/** `pem` is a key followed by its chain. */
export function tlsSecret(pem: string, name = "tls"): KubernetesObject {
  const [key, ...chain] = pem.split(/(?=-----BEGIN CERTIFICATE)/);
  return object("Secret", name, {
    type: "kubernetes.io/tls",
    stringData: { "tls.key": key, "tls.crt": chain.join("") },
  });
}

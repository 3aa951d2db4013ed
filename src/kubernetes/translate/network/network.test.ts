import { describe, expect, test } from "bun:test";
import * as v from "valibot";
import { parse } from "yaml";
import { deploymentSchema } from "../../../manifest/schemas/deployment-schema.ts";
import { ingressProgram } from "../../../model/ingress/site.ts";
import { callersMax, reachOf } from "../../../model/network/reach.ts";
import type { KubernetesObject } from "../../object.ts";
import { object, placesOf, service, specOf, workload } from "../testing/objects.ts";
import { translate } from "../translate.ts";

const web = workload({ container: "ports: [{name: http, containerPort: 8080}]" });
const canary = workload({
  name: "canary",
  app: "web",
  container: "ports: [{name: http, containerPort: 9090}]",
});

describe("a Service", () => {
  test("resolves a named target port in each workload", () => {
    const named = service("ports: [{port: 80, targetPort: http}]");
    expect(specOf(web, canary, named).aliasMaps).toEqual([
      { name: "web", ports: [{ port: 80, target: 8080, protocol: "tcp" }] },
    ]);
    expect(specOf(canary, web, named).aliasMaps).toMatchObject([{ ports: [{ target: 9090 }] }]);
  });

  test("may be headless, with two ports for one target", () => {
    const headless = service(
      "clusterIP: None, publishNotReadyAddresses: true, ports: [{name: a, port: 80, targetPort: 81}, {name: b, port: 81}]",
    );
    expect(specOf(web, headless).aliasMaps).toMatchObject([{ each: true, unready: true }]);
  });

  test("publishes its ports at the server, not at a Job with the same labels", () => {
    const job = workload({ kind: "Job", name: "migrate", app: "web", pod: "enableServiceLinks: false" });
    const balancer = service("type: LoadBalancer, ports: [{port: 80, targetPort: 8080, nodePort: 30080}]");
    expect(specOf(web, job, balancer).aliasMaps).toMatchObject([{ ports: [{ published: [30_080, 80] }] }]);
    expect(specOf(web, job, balancer).template.containers).toEqual(specOf(web).template.containers);
    expect(specOf(job, web, balancer)).toEqual(specOf(job));
  });

  test("may have a fixed address that no object uses, and session affinity for one pod", () => {
    const fixed = service("clusterIP: 10.96.0.7, sessionAffinity: ClientIP");
    const settings = (address: string) => object("ConfigMap", "settings", `data: {db: "${address}:80"}`);
    expect(placesOf("error", web, fixed, settings("10.96.0.70"))).toEqual([]);
    expect(placesOf("error", web, fixed, settings("10.96.0.7"))).toEqual(["service/web spec.clusterIP"]);
  });

  test.each([
    ["networking.gke.io/load-balancer-type: Internal", 1],
    ["service.beta.kubernetes.io/aws-load-balancer-scheme: internal", 1],
    ["service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing", 0],
    ['service.beta.kubernetes.io/azure-load-balancer-internal: "false"', 0],
  ])("with the annotation %s has %d errors", (annotation, count) => {
    const balancer = object("Service", "web", "spec: {type: LoadBalancer, ports: [{port: 80}]}", annotation);
    expect(placesOf("error", balancer)).toHaveLength(count);
  });

  test.each([
    ["sessionAffinity: ClientIP", "sessionAffinity"],
    ["type: LoadBalancer, loadBalancerClass: private", "loadBalancerClass"],
    ["type: ExternalName, externalName: db..example", "externalName"],
    ["ports: [{port: 80, protocol: SCTP}]", "ports[0].protocol"],
    [
      "selector: {statefulset.kubernetes.io/pod-name: web-0}",
      'selector["statefulset.kubernetes.io/pod-name"]',
    ],
    [
      "type: LoadBalancer, selector: {}, loadBalancerSourceRanges: [192.0.2.0/24]",
      "loadBalancerSourceRanges",
    ],
  ])("with %s is refused at %s", (spec, path) => {
    expect(placesOf("error", web, canary, service(spec))).toEqual([`service/web spec.${path}`]);
  });
});

describe("an Ingress", () => {
  const backend = "{service: {name: web, port: {number: 80}}}";
  const rules = (path = "path: /, pathType: Prefix"): string =>
    `rules: [{host: a.example, http: {paths: [{${path}, backend: ${backend}}]}}]`;
  const ingress = (spec: string, ...annotations: string[]): KubernetesObject =>
    object(
      "Ingress",
      "web",
      `spec: {${spec}}`,
      annotations.map((one) => `nginx.ingress.kubernetes.io/${one}`).join(),
    );
  const hostsOf = (...objects: KubernetesObject[]): unknown =>
    specOf(web, service(), ...objects).programs?.[ingressProgram];
  const site = { host: "a.example", port: 8080 };

  test("redirects to HTTPS only with tls", () => {
    expect(hostsOf(ingress(rules()))).toEqual([{ ...site, redirect: false }]);
    expect(hostsOf(ingress(`${rules()}, tls: [{hosts: ["*.example"]}]`))).toEqual([site]);
  });

  test("routes other hosts and other paths to its default backend", () => {
    const spec = `${rules("path: /api/*, pathType: ImplementationSpecific")}, defaultBackend: ${backend}`;
    expect(hostsOf(ingress(spec))).toMatchObject([{ ...site, path: "/api" }, { host: "*" }, site]);
  });

  test("takes options from annotations", () => {
    const annotations = [
      "proxy-body-size: 8m",
      'proxy-read-timeout: "90"',
      "backend-protocol: GRPC",
      "affinity: cookie",
      "whitelist-source-range: 192.0.2.0/24",
    ];
    expect(hostsOf(ingress(rules(), ...annotations))).toMatchObject([
      { maxBody: "8Mi", timeout: "90s", protocol: "h2c", sticky: true, addresses: ["192.0.2.0/24"] },
    ]);
    expect(hostsOf(ingress(rules(), 'ssl-passthrough: "true"', "backend-protocol: HTTPS"))).toEqual([
      { ...site, protocol: "tls" },
    ]);
  });

  test.each([
    "auth-url",
    "rewrite-target",
    "server-snippet",
    "router.middlewares",
    "denylist-source-range",
    "whitelist-source-range",
  ])("with %s: x is refused there, and gives no spec", (name) => {
    const objects = [web, service(), ingress(rules(), `${name}: x`)];
    expect(placesOf("error", ...objects)).toEqual([
      `ingress/web metadata.annotations["nginx.ingress.kubernetes.io/${name}"]`,
    ]);
    expect(translate({ objects }).workloads).toEqual([]);
  });

  test.each([
    ["path: /a*, pathType: Exact", "path"],
    ["path: /a.*, pathType: ImplementationSpecific", "path"],
    ["path: /a%20b, pathType: Prefix", "path"],
  ])("with %s is refused at %s", (path, field) => {
    expect(placesOf("error", web, service(), ingress(rules(path)))).toEqual([
      `ingress/web spec.rules[0].http.paths[0].${field}`,
    ]);
  });

  test.each<[string, string, object | undefined]>([
    ["/api(/|$)(.*)", "/$2", { path: "/api", stripPath: true }],
    ["/api/v1/(.*)", "/$1", { path: "/api/v1", stripPath: true }],
    ["/?(.*)", "/$1", {}],
    ["/()(.*)", "/$2", {}],
    ["/", "/", {}],
    ["/api/?(.*)", "", { path: "/api" }],
    ["/.*", "", {}],
    ["/api(/|$)(.*)", "/$1", undefined],
    ["/api/(.*)", "/public/$1", undefined],
    ["/(a|b)/(.*)", "/$1", undefined],
    ["/api", "/", undefined],
  ])("with the path %s and the rewrite target %j gives %j", (path, target, expected) => {
    const one = ingress(
      rules(`path: "${path}", pathType: ImplementationSpecific`),
      `rewrite-target: "${target}"`,
    );
    if (expected === undefined) expect(placesOf("error", web, service(), one)).not.toEqual([]);
    else expect(hostsOf(one)).toEqual([{ ...site, redirect: false, ...expected }]);
  });

  test("that repeats another's path gets a warning", () => {
    const both = [ingress(rules()), object("Ingress", "copy", `spec: {${rules()}}`)];
    expect(hostsOf(...both)).toHaveLength(1);
    expect(placesOf("warning", web, service(), ...both)).toHaveLength(2);
  });
});

describe("a NetworkPolicy", () => {
  const policy = (spec: string, name = "web"): KubernetesObject =>
    object("NetworkPolicy", name, `spec: {podSelector: {matchLabels: {app: web}}, ${spec}}`);
  const api = "podSelector: {matchLabels: {app: api}}";
  const blog = "namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: blog}}";

  test.each<[string[], string]>([
    [[""], "private: true"],
    [["", "{}"], "private: false"],
    [[`{from: [{${api}}, {${blog}}]}`], "private: true, allow: [shop/api, blog/*]"],
    [
      ["{ports: [{port: http}, {port: 10, endPort: 20}]}", "{ports: [{protocol: UDP}]}"],
      "private: true, allow: [{from: shop/*, ports: [8080, 10-20, 1-65535/udp]}]",
    ],
    [[`{from: [{${api}}], ports: [{port: 1}]}`, `{from: [{${api}}]}`], "private: true, allow: [shop/api]"],
    [["{ports: [{port: absent}]}"], "private: true"],
    [[`{from: [{${api}, ${blog}}, {ipBlock: {cidr: 10.0.0.0/8}}]}`], "private: true"],
    [["{from: [{namespaceSelector: {matchLabels: {team: a}}}]}"], "private: true"],
  ])("with the rules %j means %s", (rules, fields) => {
    const policies = rules.map((rule, at) => policy(`ingress: [${rule}]`, `p${at}`));
    const manifest = parse(`{name: web, image: app, ${fields}}`, { schema: "failsafe" });
    expect(reachOf(specOf(web, workload({ name: "api" }), ...policies))).toEqual(
      reachOf(v.parse(deploymentSchema("shop"), manifest)),
    );
  });

  test.each([
    ["ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}]", "ingress[0].from[0].ipBlock"],
    [`ingress: [{from: [{${api}, ${blog}}]}]`, "ingress[0].from[0].podSelector"],
  ])("with %s gets a warning at %s", (spec, path) => {
    expect(placesOf("warning", web, policy(spec))).toEqual([`networkpolicy/web spec.${path}`]);
  });

  test("is refused only if it would close a published port", () => {
    const errors = (port: number): string[] =>
      placesOf(
        "error",
        web,
        service("type: NodePort"),
        policy(`egress: [{}], ingress: [{ports: [{port: ${port}}]}]`),
      );
    expect(errors(8080)).toEqual([]);
    expect(errors(1)).toEqual(["networkpolicy/web spec.podSelector", "deployment/web metadata.name"]);
  });

  test("with more callers than allow holds is refused", () => {
    const callers = Array.from({ length: callersMax + 1 }, (_, at) =>
      workload({ name: `api-${at}`, app: "api" }),
    );
    expect(placesOf("error", web, ...callers, policy(`ingress: [{from: [{${api}}]}]`))).toEqual([
      "networkpolicy/web spec.ingress[0].from",
    ]);
  });
});

/** Tests the translation of Ingresses, HTTPRoutes and TLS Secrets, and their objects in kubectl. */
import { describe, expect, test } from "bun:test";
import { declarerOf, nameRows } from "../../src/client/ingress/overview.ts";
import { selfSigned } from "../../src/addons/tokens/self-signed.ts";
import { formatKey, keyOf, type KubernetesObject } from "../../src/kubernetes/object.ts";
import { sourcesOf } from "../../src/kubernetes/translate/dependencies.ts";
import { placesOf, service, specOf, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { gateway, httpRoute, ingress, tlsSecret } from "../../src/kubernetes/translate/testing/routes.ts";
import { translate } from "../../src/kubernetes/translate/translate.ts";
import { hostItemsOf } from "../../src/model/ingress/claims.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { createMemoryNode } from "../memory-node.ts";
import { isLong } from "../rounds.ts";
import { canRun } from "./machine-needs.ts";

const [web, next] = [workload(), workload({ name: "next" })];
const base = [web, next, service(), service("", "next")];
const site = { host: "a.test", port: 8080 };
const plain = { ...site, redirect: false };
const secret = tlsSecret(selfSigned("a.test"));
const certificate = expect.stringMatching(/^Secret\.tls@\w{32}$/);
const https =
  "{name: https, port: 443, protocol: HTTPS, hostname: a.test, tls: {certificateRefs: [{name: tls}]}}";
const weighted = (weights: Record<string, number>) =>
  httpRoute(
    JSON.stringify({
      backendRefs: Object.entries(weights).map(([name, weight]) => ({ name, weight, port: 80 })),
    }),
  );

function hostsOf(...objects: KubernetesObject[]) {
  const { workloads } = translate({ objects: [...base, ...objects] });
  return Object.fromEntries(workloads.map(({ spec }) => [spec.name, hostItemsOf(spec)]));
}

describe("an Ingress", () => {
  test("with a renewed Secret changes the hosts, and puts nothing into the template", () => {
    const [before, after] = [secret, tlsSecret(selfSigned("a.test"))].map(
      (one) =>
        translate({ objects: [...base, ingress({ secret: "tls" }), one], changed: [one] }).workloads[0]?.spec,
    );
    expect(after && hostItemsOf(after)).toEqual([{ ...site, certificate }]);
    expect(after?.programs).not.toEqual(before?.programs);
    expect(after?.template).toEqual(specOf(web, ...base.slice(1)).template);
  });

  test.each([
    ["does not exist", []],
    ["is not PEM", [tlsSecret("text")]],
    ["is for b.test, not for a.test", [tlsSecret(selfSigned("b.test"))]],
  ])("is served without a Secret that %s", (text, secrets) => {
    const objects = [ingress({ secret: "tls" }), ...secrets];
    expect(hostsOf(...objects)["web"]).toEqual([site]);
    expect(JSON.stringify(translate({ objects }).diagnostics)).toContain(text);
  });

  test("gets the newer fields, even if its workload keeps the pods of 0.3.0", () => {
    const objects = [
      web,
      service(),
      secret,
      ingress({ secret: "tls" }, 'enable-cors: "true"', 'limit-rps: "2"'),
    ];
    const compatibility = { isStored: () => true };
    expect(translate({ objects, compatibility }).workloads.map(({ spec }) => hostItemsOf(spec))).toEqual([
      [{ ...site, certificate, cors: { credentials: true }, rateLimit: "10/5s" }],
    ]);
  });

  test("may have an exact path beside the same prefix", () => {
    expect(hostsOf(ingress({}), ingress({ name: "next", type: "Exact" }))).toEqual({
      web: [plain],
      next: [{ ...plain, path: "/", exact: true }],
    });
  });

  test("keeps the requests of a Service without a workload from a shorter path", () => {
    const routes = [ingress({}), ingress({ name: "api", path: "/api" }), service("", "api")];
    expect(hostsOf(...routes)["web"]).toEqual([plain, { ...plain, path: "/api", backends: { none: 0 } }]);
    const declarer = declarerOf({
      ...specOf(web, service(), ...routes),
      ports: [],
      status: "active",
      running: 1,
      desired: 1,
    });
    expect(nameRows(declarer ? [declarer] : [], undefined).map((row) => row.replicas?.ready)).toEqual([
      1,
      undefined,
    ]);
    const api = workload({ name: "api" });
    const { workloads } = translate({ objects: [...base, ...routes, api], changed: [api] });
    expect(workloads.map(({ spec }) => hostItemsOf(spec))).toEqual([[{ ...plain, path: "/api" }], [plain]]);
    expect(hostItemsOf(specOf(workload({ pod: "hostPID: true" }), service(), ...routes))).toEqual([plain]);
  });

  test("gives a canary its weight", () => {
    expect(
      hostsOf(ingress({}), ingress({ name: "next" }, 'canary: "true"', 'canary-weight: "10"')),
    ).toMatchObject({
      web: [{ backends: { "service/web": 90 } }],
      next: [{ backends: { "service/next": 10 } }],
    });
  });

  test.each([
    "app-root: /a",
    'limit-connections: "1"',
    "ingress.class: nginx-internal",
    "upstream-vhost: $host",
    `cors-allow-origin: "https://a' if TRUE"`,
    'cors-allow-headers: "%[env(HOME)]"',
  ])("with %s is harmful, but still has a spec", (annotation) => {
    const { diagnostics, workloads } = translate({
      objects: [...base, ingress({}, 'enable-cors: "true"', annotation)],
    });
    expect([diagnostics.filter(({ isHarmful }) => isHarmful).length, workloads.length]).toEqual([1, 2]);
  });
});

test.each([
  [
    "canary",
    [ingress({ secret: "tls" }), ingress({ name: "next" }, 'canary: "true"')],
    "ingress/next ingress/web",
  ],
  ["weighted backend", [gateway(https), weighted({ web: 1, next: 1 })], "gateway/edge httproute/web"],
])("the sources of a %s include all objects of its route", (_name, objects, routes) => {
  const sources = sourcesOf(keyOf(next), [...base, secret, ...objects]);
  expect(sources.map(formatKey).join(" ")).toBe(`${routes} secret/tls service/next service/web`);
});

describe("an HTTPRoute", () => {
  test("omits a backend with the weight 0, and fails the share of a missing one", () => {
    expect(hostsOf(weighted({ web: 3, next: 0, absent: 1 }))).toEqual({
      web: [{ ...plain, errorPercent: 25 }],
      next: [],
    });
  });

  test("keeps the requests of a rule without backends from a shorter path", () => {
    const route = httpRoute("{backendRefs: [{name: web, port: 80}]}, {matches: [{path: {value: /admin/}}]}");
    expect(hostsOf(route)["web"]).toEqual([plain, { ...plain, path: "/admin", errorPercent: 100 }]);
  });

  test("updates all its workloads when one of its Services changes", () => {
    const objects = [...base, weighted({ web: 1, next: 1 })];
    expect(translate({ objects, changed: [service()] }).workloads).toHaveLength(2);
  });

  test("takes its host and certificate from a listener, and loses them with the Gateway", () => {
    const route = httpRoute(undefined, "parentRefs: [{name: edge}]");
    expect(hostsOf(route, gateway(https), secret)["web"]).toEqual([{ ...site, certificate }]);
    const { workloads } = translate({ objects: [...base, route], changed: [gateway(https)] });
    expect(workloads.map(({ spec }) => hostItemsOf(spec))).toEqual([[]]);
  });

  test("redirects to HTTPS if another route of its host says so", () => {
    const redirect = httpRoute(
      "{filters: [{type: RequestRedirect, requestRedirect: {scheme: https}}]}",
      undefined,
      "a",
    );
    expect(hostsOf(httpRoute(), redirect)["web"]).toEqual([site]);
  });

  test.each([
    ["matches: [{method: GET}]", "matches[0].method"],
    ["matches: [{headers: [{name: a, value: b}]}]", "matches[0].headers"],
    ["matches: [{path: {type: RegularExpression}}]", "matches[0].path.type"],
    ["filters: [{type: ExtensionRef}]", "filters[0].type"],
    ["filters: [{type: RequestRedirect}]", "filters[0]"],
    ["backendRefs: [{name: web, port: 80, namespace: other}]", "backendRefs[0].namespace"],
  ])("with %s is refused", (rule, place) => {
    expect(placesOf("error", ...base, httpRoute(`{${rule}}`))).toEqual([
      `httproute/web spec.rules[0].${place}`,
    ]);
  });
});

test.if(isLong && canRun("HTTPRoutes through kubectl", missingKubernetesClients()))(
  "kubectl applies both versions of an HTTPRoute, and shows its status",
  async () => {
    const node = await createMemoryNode();
    const api = new KubernetesApi(node.socketPath);
    const apply = async (one: object, flags = "") => {
      const { code, out, errors } = await api.run(`kubectl apply${flags} -f -`, JSON.stringify(one));
      expect(code, errors).toBe(0);
      return out;
    };
    const reasons = (name: string) => api.kubectl(`get -n shop ${name} -o jsonpath={..reason}`);
    try {
      const beta = { ...httpRoute(), apiVersion: "gateway.networking.k8s.io/v1beta1" };
      await apply(beta);
      expect(await reasons("httproute/web")).toBe("Accepted BackendNotFound");
      await apply(service());
      await apply(weighted({ web: 2 }));
      await apply(beta, " --server-side");
      expect(await reasons("httproutes.v1beta1.gateway.networking.k8s.io/web")).toBe("Accepted ResolvedRefs");
      await apply(gateway(https.replace("a.test", "b.test")));
      expect(await reasons("httproute/web")).toBe("NoMatchingListenerHostname ResolvedRefs");
      expect(await reasons("gateway/edge")).toContain("InvalidCertificateRef");
      expect(await api.kubectl("get -n shop httproute,gtw")).toMatch(/\["a.test"\][^]*muster .*False/);
    } finally {
      await api.close();
      await node.close();
    }
  },
);

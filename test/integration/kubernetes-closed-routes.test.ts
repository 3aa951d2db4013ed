/** kubectl and Helm go on after an object that is refused. No open route may then get a protected route's requests. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import { SimulatedProxy } from "../../sim/network/simulated-proxy.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { mapAt } from "../../src/kubernetes/schema/json.ts";
import { service, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { gateway, httpRoute, ingress } from "../../src/kubernetes/translate/testing/routes.ts";
import { hostItemsOf } from "../../src/model/ingress/claims.ts";
import { KubernetesApi, missingKubernetesClients } from "../kubernetes-clients.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { waitFor, notYet } from "../wait-for.ts";
import { canRun } from "./machine-needs.ts";

const app = [workload(), service()];
const url = "auth-url: http://web.shop.svc/auth";
const office = "allowlist-source-range: 192.0.2.0/24";
const admin = (parts: object, ...annotations: string[]) => {
  const one = ingress({ path: "/admin", ...parts }, ...annotations);
  return { ...one, metadata: { ...one.metadata, name: "admin" } };
};
const adminRoute = (more = "", spec?: string) =>
  httpRoute(
    `{matches: [{path: {value: /admin}}], backendRefs: [{name: web, port: 80}], ${more}}`,
    spec,
    "admin",
  );
const edited = (object: object, from: string, to: string): object =>
  JSON.parse(JSON.stringify(object).replace(from, to));
const policy = (apiVersion: string, kind: string, spec: object) => ({
  apiVersion,
  kind,
  metadata: { name: "sso", namespace: "shop" },
  spec,
});
const envoy = (kind: string, name: string) =>
  policy("gateway.envoyproxy.io/v1alpha1", "SecurityPolicy", { targetRefs: [{ kind, name }], basicAuth: {} });

describe.concurrent.if(canRun("refused routes through kubectl and Helm", missingKubernetesClients()))(
  "a protected route",
  () => {
    let node: MemoryNode;
    let api: KubernetesApi;
    let count = 0;
    beforeAll(async () => {
      node = await createMemoryNode({ images: ["app:1"] });
      api = new KubernetesApi(node.socketPath);
    });
    afterAll(async () => {
      await api.close();
      await node.close();
    });

    /** Returns the commands for a namespace of the test's own. */
    function namespaced() {
      const namespace = `shop${++count}`;
      const text = (objects: readonly object[]) =>
        objects.map((one) => JSON.stringify(one).replaceAll("shop", namespace)).join("\n---\n");
      const paths = async (): Promise<string> => {
        const { spec } = await new MusterClient(node.socketPath).inspect({ namespace, name: "web" });
        const items = hostItemsOf(spec).map(({ path = "/", backends, auth, addresses }) => {
          const state = backends ? "closed" : (auth ?? addresses) ? "protected" : "open";
          return `${String(path).replace("*", "")} ${state}`;
        });
        return items.toSorted().join(", ");
      };
      return {
        namespace,
        text,
        kubectl: (verb: string, ...objects: object[]) =>
          api.run(`kubectl ${verb} -f -`, `---\n${text(objects)}`),
        serves: (wanted: string) =>
          waitFor(`web serves ${wanted}`, async () => (await paths()) === wanted || notYet(await paths())),
      };
    }

    test.each<[string, string, object]>([
      ["an unknown field", "apply", edited(admin({}, url), '"pathType"', '"pathTyp"')],
      [
        "a path without a slash",
        "apply --server-side",
        edited(admin({}, "auth-type: basic"), "/admin", "admin"),
      ],
      ["a host in upper case", "create", edited(admin({}, office), "a.test", "A.test")],
      ["misspelled annotations", "apply", edited(admin({}, url), '"annotations"', '"annotation"')],
      ["an invalid body size", "apply", admin({}, office, "proxy-body-size: lots")],
      ["a port in quotes", "apply", edited(adminRoute("filters: [{type: ExternalAuth}]"), ":80", ':"80"')],
    ])("with %s fails kubectl %s, and is closed until it is corrected", async (_mistake, verb, invalid) => {
      const { kubectl, serves } = namespaced();
      const { code, errors } = await kubectl(verb, ...app, invalid, ingress({}));
      expect([code, errors]).toEqual([1, expect.stringContaining("get 503 until")]);
      await serves("/ open, /admin closed");
      if (JSON.stringify(invalid).includes("HTTPRoute")) return;
      expect((await kubectl("apply", admin({}, office))).code).toBe(0);
      await serves("/ open, /admin protected");
      expect((await kubectl("apply", admin({}))).code).toBe(0);
      await serves("/ open, /admin open");
    });

    test("with the host of its Gateway and a refused match is closed", async () => {
      const { kubectl, serves } = namespaced();
      const route = adminRoute("filters: [{type: ExtensionRef}]", "parentRefs: [{name: edge}]");
      const edge = gateway("{name: http, port: 80, protocol: HTTP, hostname: a.test}");
      await kubectl("apply", ...app, edge, ingress({}), edited(route, '{"path"', '{"method":"GET","path"'));
      await serves("/ open, /admin closed");
    });

    test("is closed if an open Ingress gains it together with a mistake, but not by a dry run", async () => {
      const { namespace, kubectl, serves } = namespaced();
      const invalid = edited(ingress({}, url), '"host"', '"hots"');
      await kubectl("apply", ...app, ingress({}));
      await kubectl("apply --dry-run=server", invalid);
      await kubectl("apply", edited(ingress({}), '"host"', '"hots"'));
      expect(await api.kubectl(`get ingress -n ${namespace} -o name`)).not.toContain("refused");
      expect((await kubectl("apply", invalid)).code).toBe(1);
      await serves("/ closed");
      expect((await node.muster(`ps -n ${namespace}`)).out).toContain("requests to a.test get 503");
      await api.kubectl(`delete ingress -n ${namespace} refused-ingress-web`);
      await serves("/ open");
    });

    test("is corrected together with a new template", async () => {
      const { kubectl, serves } = namespaced();
      await kubectl("apply", ...app, ingress({}), edited(admin({}, office), ":80", ':"80"'));
      await serves("/ open, /admin closed");
      const next = workload({ container: "env: [{name: VERSION, value: two}]" });
      expect(await kubectl("apply", next, admin({}, office))).toMatchObject({ code: 0 });
      await serves("/ open, /admin protected");
    });

    test.each([
      ["Ingress", admin({}, office), "protected"],
      ["HTTPRoute", adminRoute("filters: [{type: ExternalAuth}]"), "closed"],
    ])("stays in force without a second Ingress if its %s gets a mistake", async (_kind, stored, state) => {
      const { namespace, kubectl, serves } = namespaced();
      await kubectl("apply", ...app, stored);
      expect((await kubectl("apply", edited(stored, ":80", ':"80"'), ingress({}))).code).toBe(1);
      await serves(`/ open, /admin ${state}`);
      // kubectl would send nothing for the corrected file, so no write could delete a second Ingress.
      expect(await api.kubectl(`get ingress -n ${namespace} -o name`)).not.toContain("refused");
    });

    test("closes a new path with a mistake, and ps names the way out after muster apply", async () => {
      const { namespace, text, kubectl, serves } = namespaced();
      await kubectl("apply", ...app, ingress({}), admin({}, office));
      await kubectl("apply", edited(admin({ path: "/staff" }, office), "Prefix", "prefix"));
      await serves("/ open, /admin protected, /staff closed");
      await node.muster(`apply -n ${namespace} -f -`, text([admin({}, office)]));
      expect((await node.muster(`ps -n ${namespace} --json`)).out).toContain("refused-*");
      await api.kubectl(`delete ingress -n ${namespace} refused-ingress-admin`);
      await serves("/ open, /admin protected");
    });

    test("with a mistake fails helm install, and is closed", async () => {
      const { namespace, text, serves } = namespaced();
      const chart = join(api.home, "chart");
      await Bun.write(join(chart, "Chart.yaml"), "{apiVersion: v2, name: web, version: 1.0.0}");
      const objects = [...app, ingress({}), edited(admin({}, url), "Prefix", "prefix")];
      await Bun.write(join(chart, "templates/all.yaml"), text(objects));
      const { code, errors } = await api.run(`helm install web ${chart} -n ${namespace}`);
      expect([code, errors]).toEqual([1, expect.stringContaining("pathType")]);
      await serves("/ open, /admin closed");
    });

    test("fails each helm upgrade while an ingress is silent, also if Helm skips the unchanged object", async () => {
      await using stack = new AsyncDisposableStack();
      const own = stack.adopt(await createMemoryNode({ images: ["app:1"] }), (one) => one.close());
      const clients = stack.adopt(new KubernetesApi(own.socketPath, "shop"), (one) => one.close());
      await own.muster("apply -n muster -f - --wait", "{name: entrance, image: app:1}");
      const proxy = new SimulatedProxy(own.world, own.world.node(1));
      const chart = join(clients.home, "chart");
      await Bun.write(join(chart, "Chart.yaml"), "{apiVersion: v2, name: web, version: 1.0.0}");
      const upgrade = async (...annotations: string[]) => {
        const { tls: _empty, ...spec } = mapAt(ingress({}), "spec");
        const objects = [...app, { ...ingress({}, ...annotations), spec }].map((one) => JSON.stringify(one));
        await Bun.write(join(chart, "templates/all.yaml"), objects.join("\n---\n"));
        return clients.run(`helm upgrade --install web ${chart} --server-side=false`);
      };
      const silence = { code: 1, errors: expect.stringContaining("the ingress on n1 has not confirmed") };
      expect(await upgrade()).toMatchObject({ code: 0 });
      await waitFor("the proxy has the host", () => JSON.stringify([...proxy.hosts]).includes("a.test"));
      proxy.disconnect();
      expect(await upgrade(office)).toMatchObject(silence);
      expect(await upgrade(office)).toMatchObject(silence);
      proxy.connect();
      expect(await upgrade(office)).toMatchObject({ code: 0 });
    });

    const target = { targetRef: { kind: "HTTPRoute", name: "admin" } };
    test.each<[string, object, string]>([
      ["apply", envoy("HTTPRoute", "admin"), "/ open, /admin closed"],
      ["apply --server-side", envoy("Gateway", "edge"), "/ open, /admin closed"],
      ["create", policy("kuadrant.io/v1", "AuthPolicy", target), "/ open, /admin closed"],
      ["apply", policy("gateway.kgateway.dev/v1alpha1", "TrafficPolicy", target), "/ open, /admin closed"],
      ["apply", policy("security.istio.io/v1beta1", "AuthorizationPolicy", {}), "/ closed, /admin closed"],
      ["apply", envoy("HTTPRoute", "refused"), "/ closed, /admin closed"],
    ])("is closed in either order of kubectl %s, until the deletion of %j", async (verb, guard, closed) => {
      const routes = [...app, ingress({}), adminRoute()];
      for (const objects of [
        [guard, ...routes],
        [...routes, guard],
      ]) {
        const { kubectl, serves } = namespaced();
        const { code, errors } = await kubectl(verb, ...objects);
        expect([code, errors]).toEqual([0, expect.stringContaining("get 503")]);
        await serves(closed);
        expect((await kubectl("delete", guard)).code).toBe(0);
        await serves("/ open, /admin open");
      }
    });

    test("is closed by muster apply and through an undo, until its policy is pruned", async () => {
      const { namespace, text, serves } = namespaced();
      const apply = (...more: object[]) =>
        node.muster(
          `apply -n ${namespace} --application web --prune -f -`,
          text([...app, adminRoute(), ...more]),
        );
      expect(await apply()).toMatchObject({ code: 0 });
      expect((await apply(envoy("Gateway", "edge"))).errors).toContain("get 503");
      await serves("/admin closed");
      const alone = await node.muster(`plan -n ${namespace} -f -`, text([adminRoute()]));
      expect(alone.errors).toContain("securitypolicy/sso");
      await node.muster(`rollout undo -n ${namespace} --application web`);
      expect(await api.kubectl(`get securitypolicy -n ${namespace} -o name`)).toContain("sso");
      await serves("/admin closed");
      await apply();
      await serves("/admin open");
    });
  },
);

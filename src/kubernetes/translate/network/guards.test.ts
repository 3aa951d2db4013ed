import { expect, test } from "bun:test";
import { hostItemsOf } from "../../../model/ingress/claims.ts";
import { formatKey, keyOf, type KubernetesObject } from "../../object.ts";
import { fieldAt } from "../../objects/compatibility.ts";
import { sourcesOf } from "../dependencies.ts";
import { object, placesOf, service, specOf, workload } from "../testing/objects.ts";
import { httpRoute, ingress } from "../testing/routes.ts";
import { translate } from "../translate.ts";

const app = [workload(), service()] as const;
const proxy = workload({
  name: "proxy",
  app: "sso",
  container: "ports: [{name: http, containerPort: 4180}]",
});
const sso = service("ports: [{port: 80, targetPort: http}]", "sso");
const url = (text = "http://sso.shop.svc.cluster.local/oauth2/auth") => `auth-url: "${text}"`;
const office = "allowlist-source-range: 192.0.2.0/24";
const auth = { service: "proxy", port: 4180, path: "/oauth2/auth" };
const closed = { backends: { "no-verifier": 0 } };
const itemsOf = (...objects: readonly KubernetesObject[]) => hostItemsOf(specOf(...app, ...objects));
const named = (name: string, one: KubernetesObject) => ({ ...one, metadata: { ...one.metadata, name } });
const oauth2 = ingress({ name: "sso", path: "/oauth2" });

test.each<[string, object]>([
  ["http://sso.shop.svc.cluster.local/oauth2/auth", auth],
  ["http://sso.shop:80/oauth2/auth?allowed_groups=a,b", { path: "/oauth2/auth?allowed_groups=a,b" }],
  ["https://$host/oauth2/auth", auth],
  ["https://a.test/oauth2/auth", auth],
  ["http://gate.login.svc:9091", { service: "login/gate", port: 9091, path: "/" }],
])("auth-url %s becomes a deployment and its port", (text, expected) =>
  expect(itemsOf(proxy, sso, oauth2, ingress({}, url(text)))).toMatchObject([{ auth: expected }]),
);

test.each([
  ["https://$host/oauth2/start?rd=$escaped_request_uri", "/oauth2/start"],
  ["$scheme://$http_host/start?a=b&rd=$scheme://$host$request_uri", "/start?a=b"],
  ["https://sso.test?rm=$request_method", "https://sso.test/"],
])("auth-signin %s becomes %s", (text, signIn) => {
  const others = ["auth-method: GET", "auth-signin-redirect-param: rd", 'auth-response-headers: "A, B"'];
  const snippet = 'auth-snippet: "proxy_set_header X-Forwarded-Host $http_host;\\n"';
  expect(itemsOf(proxy, sso, ingress({}, url(), `auth-signin: "${text}"`, snippet, ...others))).toMatchObject(
    [{ auth: { signIn, headers: ["A", "B"] } }],
  );
});

test.each([url(), url("https://$host/oauth2/auth")])(
  "with %s, the route is closed until its last object arrives",
  (text) => {
    const needed = [proxy, sso, ...(text.includes("$host") ? [oauth2] : [])];
    const objects = [...app, ...needed, ingress({}, text)];
    for (const last of needed) {
      const others = objects.filter((one) => one !== last);
      expect(placesOf("error", ...others)).toEqual([]);
      for (const [all, expected] of [
        [others, closed],
        [objects, { auth }],
      ] as const) {
        const web = translate({ objects: all, changed: [last] }).workloads.find(
          ({ key }) => key.name === "web",
        );
        expect(web && hostItemsOf(web.spec)[0]).toMatchObject(expected);
      }
    }
    expect(sourcesOf(keyOf(app[0]), objects).map(formatKey)).toEqual(
      expect.arrayContaining(needed.slice(1).map(keyOf).map(formatKey)),
    );
  },
);

test("a verifier without an Ingress admits the ingress while an Ingress names it", () => {
  const guarded = ingress({}, url());
  const programsWith = (...routes: readonly KubernetesObject[]) =>
    translate({ objects: [...app, proxy, sso, ...routes], changed: [guarded] })
      .workloads.filter(({ key }) => key.name === "proxy")
      .map(({ spec }) => spec.programs);
  expect([programsWith(guarded), programsWith()]).toEqual([[{ "muster/entrance": [] }], [undefined]]);
});

test("the application is not taken for the verifier of its own host", () => {
  const admin = named("admin", ingress({ path: "/admin" }, url("https://$host/oauth2/auth")));
  expect(itemsOf(ingress({}), admin)).toMatchObject([{ path: "/admin", ...closed }, {}]);
});

const unconverted = [
  [url("https://sso.example.org/auth")],
  [url("http://example.org/auth")],
  [url("http://sso..svc.cluster.local")],
  [url("https://sso.shop.svc/auth")],
  [url("http://sso.shop.svc/$request_uri")],
  [url(), "auth-method: POST"],
  [url(), "auth-signin-redirect-param: next"],
  [url(), 'auth-signin: "https://sso.test/$uri"'],
  [url(), 'auth-snippet: "proxy_set_header X-Group admins;"'],
  [url(), "auth-proxy-set-headers: shop/headers"],
  ['auth-signin: "https://sso.test/"'],
  ['auth-uri: "http://sso.shop.svc/"'],
  ["auth-type: basic"],
  ["denylist-source-range: 192.0.2.0/24"],
  ["allowlist-source-range: 192.0.2.0/33"],
  ["allowlist-source-range: 192.0.2.0/24", "rewrite-target: /other"],
  ['configuration-snippet: "auth_request /a;"'],
  ["router.middlewares: shop-sso@kubernetescrd"],
].map((annotations) => [annotations] as const);

test.each(unconverted)(
  "%j is refused, or closed if a broader route could get its requests",
  (annotations) => {
    const guarded = (parts = {}) => named("z", ingress(parts, ...annotations));
    const others = [...app, proxy, sso];
    expect(translate({ objects: [...others, guarded()] }).diagnostics).toMatchObject([
      { severity: "error", message: expect.stringContaining("any earlier version stays in force") },
    ]);
    const alone = translate({ objects: [...others, guarded()], isAlone: true });
    expect(alone.diagnostics).toMatchObject([{ severity: "warning" }]);
    for (const routes of [
      [guarded({ path: "/admin" })],
      [guarded({ path: "/admin" }), ingress({})],
      [guarded(), ingress({ host: "*.test" })],
      [guarded(), ingress({})],
    ]) {
      expect(placesOf("error", ...others, ...routes)).toEqual([]);
      expect(placesOf("warning", ...others, ...routes).join()).toContain("ingress/z metadata.annotations");
      expect(itemsOf(proxy, sso, ...routes)[0]).toMatchObject({ host: "a.test", ...closed });
    }
  },
);

test.each<[string, string, string]>([
  ["/admin", "rewrite-target: /other", "/admin"],
  ["/admin", "server-alias: b.test", "/admin"],
  ["/admin", "backend-protocol: FCGI", "/admin"],
  ["/admin/v[12]", "use-regex: 'true'", "/admin/v*"],
  ["/admins?", "use-regex: 'true'", "/admin*"],
])("a protected path %s with %s is closed, because a refusal would leave it open", (path, other, served) => {
  const routes = [named("z", ingress({ path }, url(), other)), ingress({})];
  expect(placesOf("error", ...app, proxy, sso, ...routes)).toEqual([]);
  expect(itemsOf(proxy, sso, ...routes)).toMatchObject([{ path: served, ...closed }, {}]);
});

test("a protected path of the type ImplementationSpecific covers /admin.php, as in nginx", () => {
  const path = { path: "/admin", type: "ImplementationSpecific" };
  expect(itemsOf(proxy, sso, ingress(path), named("z", ingress(path, url())))).toMatchObject([
    { path: "/admin*", auth },
  ]);
});

test.each<[string, string, string[], string[]]>([
  ["warning", "/", [], [url("https://sso.example.org/")]],
  ["warning", "/", [], [url(), "server-alias: b.test"]],
  ["warning", "/", [], [office, "rewrite-target: /other"]],
  ["warning", "/", [office], [office, url("https://sso.example.org/")]],
  ["error", "/", [office], [office, "rewrite-target: /other"]],
  ["error", "/", [], ["configuration-snippet: a"]],
  ["error", "/admin", [url()], [url(), "server-alias: b.test"]],
])("the result is %s if the stored path %s changes from %j to %j", (severity, path, before, after) => {
  const [stored, sent] = [ingress({ path }, ...before), ingress({ path }, ...after)];
  const { diagnostics } = translate({
    objects: [...app, proxy, sso, sent],
    compatibility: {
      isStored: ({ path }) => Bun.deepEquals(fieldAt(stored, path), fieldAt(sent, path)),
    },
  });
  expect(diagnostics).toMatchObject([{ severity }]);
});

test("a connection that is passed through is refused, because no verifier can see its requests", () =>
  expect(placesOf("error", ...app, proxy, sso, ingress({}, url(), 'ssl-passthrough: "true"'))).toHaveLength(
    1,
  ));

test.each([
  "{type: ExternalAuth, externalAuth: {protocol: HTTP}}",
  "{type: ExtensionRef, extensionRef: {name: a}}",
])("the rule with the filter %s is closed", (filter) => {
  const admin = "matches: [{path: {value: /admin}}]";
  for (const rule of [
    `{${admin}, filters: [${filter}], backendRefs: [{name: web, port: 80}]}`,
    `{${admin}, backendRefs: [{name: web, port: 80, filters: [${filter}]}]}`,
  ])
    expect(itemsOf(httpRoute(), httpRoute(rule, undefined, "z"))).toMatchObject([
      { path: "/admin", ...closed },
      {},
    ]);
});

test("a route with authentication wins over a duplicate without it", () =>
  expect(itemsOf(proxy, sso, ingress({}), named("z", ingress({}, url())))).toMatchObject([{ auth }]));

test("a wildcard does not get the requests of a protected route without a Service", () =>
  expect(itemsOf(proxy, sso, ingress({ host: "*.test" }), ingress({ name: "later" }, url()))).toMatchObject([
    { host: "*.test" },
    { host: "a.test", backends: { none: 0 } },
  ]));

test("a canary has the authentication of the main Ingress, and gets no requests if only it has one", () => {
  const canary = (...more: readonly string[]) =>
    ingress({ name: "next" }, 'canary: "true"', 'canary-weight: "10"', ...more);
  const itemsOfCanary = (...routes: readonly KubernetesObject[]) =>
    hostItemsOf(specOf(workload({ name: "next" }), service("", "next"), ...app, proxy, sso, ...routes));
  expect(itemsOfCanary(ingress({}, url()), canary())).toMatchObject([{ auth }]);
  expect(itemsOfCanary(ingress({}), canary(url()))).toEqual([]);
});

test("a Service with several workloads or an external name is no verifier", () => {
  const external = object("Service", "sso", "spec: {type: ExternalName, externalName: example.org}");
  for (const objects of [
    [proxy, workload({ name: "a", app: "sso", container: "ports: [{name: http, containerPort: 1}]" }), sso],
    [external],
  ])
    expect(itemsOf(...objects, ingress({}, url()))).toMatchObject([closed]);
});

test("an empty auth-url gets a warning, because a template may have lost its value", () =>
  expect(placesOf("warning", ...app, ingress({}, url("")))).toHaveLength(1));

test("a list of addresses wins over a duplicate and a wildcard, and covers /admin.php", () => {
  const path = { path: "/admin", type: "ImplementationSpecific" };
  expect(itemsOf(ingress(path), named("z", ingress(path, office)))).toMatchObject([
    { path: "/admin*", addresses: ["192.0.2.0/24"] },
  ]);
  expect(itemsOf(ingress({ host: "*.test" }), ingress({ name: "later" }, office))).toMatchObject([
    { host: "*.test" },
    { host: "a.test", backends: { none: 0 } },
  ]);
});

test("a stored Ingress with a list of addresses and a harmful annotation is still served", () => {
  const objects = [...app, ingress({}, office, "server-alias: b.test")];
  const [web] = translate({ objects, compatibility: { isStored: () => true } }).workloads;
  expect(web && hostItemsOf(web.spec)[0]?.["backends"]).toBeUndefined();
  expect(web).toBeDefined();
});

test("a policy for the whole namespace closes a connection that is passed through", () =>
  expect(
    itemsOf(ingress({}, 'ssl-passthrough: "true"'), object("AuthorizationPolicy", "a", "spec: {}")),
  ).toMatchObject([{ protocol: "tls", ...closed }]));

test("a Gateway of another namespace, whose policies are unknown, is refused unless the route is stored", () => {
  const objects = [
    ...app,
    httpRoute(undefined, "parentRefs: [{name: edge, namespace: infra}], hostnames: [a.test]"),
  ];
  expect(placesOf("error", ...objects)).toEqual(["httproute/web spec.parentRefs[0].namespace"]);
  expect(translate({ objects, compatibility: { isStored: () => true } }).diagnostics).toMatchObject([
    { severity: "warning", message: expect.stringContaining("the chart's value for it, to shop") },
  ]);
  const own = httpRoute(undefined, "parentRefs: [{name: edge, namespace: shop}], hostnames: [a.test]");
  expect(itemsOf(own)).toMatchObject([{ host: "a.test" }]);
});

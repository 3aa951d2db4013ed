import { expect, test } from "bun:test";
import type { DeploymentSpec } from "../deployment/spec.ts";
import { singleContainer } from "../deployment/template.ts";
import { hostItemsOf, withHosts } from "./claims.ts";
import { addsRestriction, openedPlaces, withRestrictionsOf } from "./restrictions.ts";
import { sitesMax } from "./site.ts";
import { unverifiedFields } from "./verifiers.ts";

const hash = `$2y$05$${"a".repeat(53)}`;
const [ann, bob] = [`ann:${hash}`, `bob:${hash}`];
const auth = { service: "sso", port: 4180 };
const wiki = (fields = {}) => ({ host: "wiki.example.org", port: 80, ...fields });
const docs = (fields = {}) => wiki({ host: "docs.example.org", ...fields });
const template = singleContainer({ image: "wiki", ports: [{ container: 80, protocol: "tcp" }] });
const specOf = (hosts: unknown[]): DeploymentSpec =>
  withHosts({ namespace: "shop", name: "wiki", replicas: 1, template }, JSON.parse(JSON.stringify(hosts)));

const host = "wiki.example.org";
const tls = { protocol: "tls", listen: 993 };
const changes: [string, object[], unknown[], string[]][] = [
  ["auth is removed", [wiki({ auth })], [wiki()], [host]],
  ["users are removed", [wiki({ users: [ann] })], ["WIKI.example.org."], [host]],
  ["addresses are removed", [wiki({ addresses: "10.0.0.0/8" })], [wiki()], [host]],
  ["addresses admit all", [wiki({ addresses: "10.0.0.0/8" })], [wiki({ addresses: ["0.0.0.0/0"] })], [host]],
  ["one of two is removed", [wiki({ auth, users: [ann] })], [wiki({ auth })], [host]],
  ["a TLS port loses its addresses", [wiki({ ...tls, addresses: "::1" })], [wiki(tls)], [`${host}:993`]],
  ["a protected path is removed", [wiki(), wiki({ path: "/admin", auth })], [wiki()], [`${host}/admin`]],
  ["an open path is added", [wiki({ auth })], [wiki({ auth }), wiki({ path: "/api" })], [`${host}/api`]],
  ["the host is renamed", [wiki({ auth })], [docs()], ["docs.example.org"]],
  ["an open host is added", [wiki({ auth })], [wiki({ auth }), docs()], ["docs.example.org"]],
  ["a wildcard takes over", [wiki({ auth }), wiki({ host: "*.example.org" })], ["*.example.org"], [host]],
  [
    "a name hides a wildcard's path",
    [wiki({ host: "*.example.org" }), wiki({ host: "*.example.org", path: "/admin", auth })],
    [wiki({ host: "*.example.org" }), wiki({ host: "*.example.org", path: "/admin", auth }), wiki()],
    [`${host}/admin`],
  ],
  ["a closed route opens", [wiki(unverifiedFields)], [wiki()], [host]],
  ["an invalid protected item opens", [wiki({ auth, typo: 1 })], [wiki()], [host]],
];

test.each(changes)("a place is opened if %s", (_, before, after, places) => {
  expect(openedPlaces(specOf(before), specOf(after))).toEqual(places);
});

test.each(changes)("the reverse adds a restriction if %s", (_, before, after) => {
  expect(addsRestriction(specOf(after), specOf(before))).toBe(true);
});

test.each(changes)("the restrictions can be kept if %s", (_, before, after) => {
  const kept = withRestrictionsOf(specOf(after), specOf(before));
  expect(openedPlaces(specOf(before), kept)).toEqual([]);
  expect(withRestrictionsOf(kept, specOf(before))).toBe(kept);
});

test.each<[string, object[], object[], boolean]>([
  ["nothing changes", [wiki({ auth })], [wiki({ auth })], false],
  ["the host is removed", [wiki({ auth })], [], false],
  ["the host redirects", [wiki({ auth })], [{ host, redirectTo: "docs.example.org" }], false],
  ["a user is added", [wiki({ users: [ann] })], [wiki({ users: [ann, bob] })], false],
  ["a user is removed", [wiki({ users: [ann, bob] })], [wiki({ users: [ann] })], true],
  [
    "the port and the certificate change",
    [wiki({ auth })],
    [wiki({ auth, port: 81, certificate: "own" })],
    false,
  ],
  [
    "the verifier's fields are reordered",
    [wiki({ auth })],
    [wiki({ auth: Object.fromEntries(Object.entries(auth).toReversed()) })],
    false,
  ],
  ["the verifier changes", [wiki({ auth })], [wiki({ auth: { ...auth, service: "other" } })], true],
  ["a protected host is added", [wiki()], [wiki(), docs({ auth })], true],
  ["a host for another port is added", [wiki({ auth })], [wiki({ auth }), docs({ port: 81 })], false],
  ["a closed route gets its verifier", [wiki(unverifiedFields)], [wiki({ auth })], false],
  ["a protected route is closed", [wiki({ auth })], [wiki(unverifiedFields)], true],
])("no place is opened if %s", (_, before, after, isAdded) => {
  expect(openedPlaces(specOf(before), specOf(after))).toEqual([]);
  expect(addsRestriction(specOf(before), specOf(after))).toBe(isAdded);
});

test("a new deployment adds no restriction", () => {
  expect(addsRestriction(undefined, specOf([wiki({ auth })]))).toBe(false);
});

test("kept restrictions leave the other options and paths as they are", () => {
  const guarded = specOf([wiki({ port: 81, users: [ann] }), wiki({ port: 81, path: "/admin", auth })]);
  expect(hostItemsOf(withRestrictionsOf(specOf([wiki({ sticky: true })]), guarded))).toEqual([
    wiki({ sticky: true, users: [ann] }),
    wiki({ sticky: true, path: "/admin", exact: false, stripPath: false, auth }),
  ]);
});

const networks = (count: number) => Array.from({ length: count }, (_, n) => `10.${n >> 8}.${n % 256}.0/24`);
const hostsOf = (count: number, label: string, more: (n: number) => object = () => ({})) =>
  Array.from({ length: count }, (_, n) => wiki({ host: `${label}${n}.example.org`, ...more(n) }));

test.each([
  ["number", hostsOf(sitesMax, "old", (n) => ({ path: `/p${n}`, addresses: networks(1) })), sitesMax],
  ["size", [wiki({ addresses: networks(50) })], 30],
])(
  "the restricted hosts replace the others if the sum would exceed the limit on their %s",
  (_, hosts, count) => {
    const kept = hostItemsOf(withRestrictionsOf(specOf(hostsOf(count, "new")), specOf(hosts)));
    expect(kept.length).toBe(hosts.length);
    expect(kept).toEqual(hostItemsOf(specOf(hosts)));
  },
);

test("the comparison of an overlong list, which no ingress serves, stops at the limit", () => {
  expect(openedPlaces(specOf([wiki({ auth })]), specOf(hostsOf(400, "new")))).toHaveLength(sitesMax);
});

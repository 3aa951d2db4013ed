import { expect, test } from "bun:test";
import { readSites } from "../../model/ingress/site.ts";
import type { Json } from "../../model/deployment/programs.ts";
import { ownersIn, ownersText } from "./owners-store.ts";
import { hostReleaseMs } from "../../model/ingress/status.ts";
import {
  blockOf,
  has,
  rivalOf,
  settle,
  type Claim,
  type Owners,
  type Settling,
} from "../../model/ingress/owners.ts";

const claims = (deployment: string, ...items: Json[]): Claim[] =>
  readSites(items, [{ container: 80, protocol: "tcp" }]).sites.map((site) => ({ deployment, site }));
const after = (stored: Owners, all: readonly Claim[], more: Partial<Settling> = {}): Owners =>
  settle({ stored, before: stored, claims: all, unheard: new Set(), nowMs: 0, ...more });
const none: Owners = new Map();
const passed = { host: "x.test", protocol: "tls" };

test.each<[Json, string, Json, string | undefined]>([
  ["x.test", "a/web", "x.test/other", "z"],
  ["x.test", "z/api", "x.test/api", undefined],
  ["x.test/api", "z/api", "x.test/api", "z/web"],
  ["*.x.test", "a/web", "shop.x.test", "z"],
  ["*.x.test", "z/api", "shop.x.test", undefined],
  ["*.x.test", "a/web", "deep.shop.x.test", undefined],
  ["shop.x.test", "a/web", "*.x.test", undefined],
  ["x.test", "z/api", passed, "z/web"],
  [passed, "z/api", "x.test/api", "z/web"],
  ["x.test", "z/api", { ...passed, listen: 993 }, undefined],
])("z/web has %j, and %s claims %j", (first, deployment, second, rival) => {
  const [old, young] = [claims("z/web", first), claims(deployment, second)];
  const all = [...young, ...old];
  const stored = after(after(none, old), all);
  const unstored = after(none, all, { before: after(none, old) });
  for (const owners of [stored, unstored, ownersIn(ownersText(stored))])
    expect(all.map((claim) => rivalOf(owners, claim))).toEqual([rival, undefined]);
});

test("simultaneous claims resolve the same in any order, and stored owners override a controller's own result", () => {
  const all = [...claims("b/web", "x.test", "a.y.test"), ...claims("a/web", "x.test", "*.y.test")];
  const owners = after(none, all);
  expect(ownersText(after(none, all.toReversed()))).toBe(ownersText(owners));
  expect(all.map((claim) => rivalOf(owners, claim))).toEqual(["a", undefined, undefined, undefined]);
  const stored = after(none, claims("b/web", "x.test"));
  expect(after(stored, all, { before: owners }).get("x.test")?.namespace).toBe("b");
});

test("a host is released after a delay, a path immediately, and neither while the deployment's state is unknown", () => {
  const [stranger, neighbour] = [claims("a/web", "x.test"), claims("z/new", "x.test")];
  const owned = after(none, claims("z/web", "x.test"));
  const left = after(owned, stranger, { nowMs: 5 });
  const ownerAt = (nowMs: number) => after(left, stranger, { nowMs }).get("x.test")?.namespace;
  expect([ownerAt(hostReleaseMs), ownerAt(hostReleaseMs + 5)]).toEqual(["z", "a"]);
  expect(after(left, [...stranger, ...neighbour]).get("x.test")).toEqual({
    namespace: "z",
    places: { "/": "z/new" },
  });
  expect(
    after(owned, [...stranger, ...neighbour], { unheard: new Set(["z/web"]), nowMs: 2 * hostReleaseMs }),
  ).toEqual(owned);
});

test.each([
  "",
  "{}",
  '[["a b",{"namespace":"z","places":{}}]]',
  '[["a",{"namespace":"z","places":{"/\\n":"z/a"}}]]',
])("the stored text %j names no owner", (text) => expect(ownersIn(text).size).toBe(0));

const withApi = (deployment: string, ...items: Json[]): Claim[] =>
  claims(deployment, ...items).map((claim) => ({ ...claim, hasApi: true }));

test.each<[string, readonly Claim[], readonly Claim[]]>([
  ["a path in its namespace", withApi("z/ui", "x.test"), claims("z/mine", "x.test/v1")],
  ["a path in muster", withApi("muster/ui", "x.test"), claims("muster/mine", "x.test/v1")],
  ["the host above its path", withApi("z/ui", "x.test/ui"), claims("z/mine", "x.test")],
  ["a TLS port", withApi("z/ui", "x.test"), claims("z/mine", { ...passed, listen: 993 })],
  ["the host in another namespace", withApi("z/ui", "x.test"), claims("a/mine", "x.test")],
  ["the host of an add-on without api", claims("muster/page", "x.test"), claims("a/mine", "x.test")],
])("an operator's deployment blocks %s, whichever came first", (_name, operators, editors) => {
  const all = [...editors, ...operators];
  for (const first of [operators, editors, []]) {
    const owners = ownersIn(ownersText(after(after(none, first), all)));
    expect(all.map((claim) => has(owners, claim))).toEqual([false, true]);
    expect(all.map((claim) => blockOf(owners, claim).isExclusive)).toEqual([true, undefined]);
    expect(after(owners, all)).toEqual(owners);
  }
});

test("a stored path on the host of an operator's deployment is dropped", () => {
  const stored: Owners = new Map([["x.test", { namespace: "z", places: { "/": "z/ui", "/v1/": "z/mine" } }]]);
  const all = [...withApi("z/ui", "x.test"), ...claims("z/mine", "x.test/v1")];
  expect(after(stored, all).get("x.test")?.places).toEqual({ "/": "z/ui" });
});

test("an operator's deployment keeps its host while it has no leader", () => {
  const stored = after(none, withApi("z/ui", "x.test"));
  expect(after(stored, claims("z/mine", "x.test/v1"), { unheard: new Set(["z/ui"]) })).toEqual(stored);
});

test("an operator's deployment gets a name below the wildcard of another namespace", () => {
  const wildcard = claims("a/mine", "*.x.test");
  const owners = after(after(none, wildcard), [...wildcard, ...withApi("z/ui", "ui.x.test")]);
  expect([...owners.values()].map(({ namespace }) => namespace)).toEqual(["a", "z"]);
});

test("an operator's wildcard blocks new names in its own namespace", () => {
  const [wildcard, name] = [withApi("z/ui", "*.x.test"), claims("z/mine", "a.x.test")];
  expect([...after(after(none, wildcard), [...wildcard, ...name]).keys()]).toEqual(["*.x.test"]);
});

test("deployments with api share a host within a namespace, and a host opens again without api", () => {
  const both = [...withApi("z/ui", "x.test"), ...withApi("z/hook", "x.test/hook")];
  const owners = after(none, both);
  expect(both.map((claim) => has(owners, claim))).toEqual([true, true]);
  const plain = [...claims("z/ui", "x.test"), ...claims("z/mine", "x.test/v1")];
  expect(after(owners, plain).get("x.test")).toEqual({
    namespace: "z",
    places: { "/": "z/ui", "/v1/": "z/mine" },
  });
});

test("a blocked claim names the reservation that an operator can release", () => {
  const late = claims("a/web", "shop.x.test");
  const owners = after(after(none, claims("z/web", "*.x.test")), late);
  expect(late.map((claim) => blockOf(owners, claim))).toEqual([{ takenBy: "z", reserved: "*.x.test" }]);
});

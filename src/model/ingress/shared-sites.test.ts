import { expect, test } from "bun:test";
import { defined } from "../assert.ts";
import { settle, type Claim } from "./owners.ts";
import { replicaWeights, servingClaims } from "./shared-sites.ts";
import { readSites } from "./site.ts";

const siteOf = (backends?: Record<string, number>) =>
  defined(readSites([{ host: "a.example", port: 80, ...(backends && { backends }) }], []).sites[0], "a site");

test("a site is shared only with its owner's consent, in its namespace, and with its host access and auth", () => {
  const serving = (first: Partial<Claim>, second: Partial<Claim>): number => {
    const site = siteOf({ web: 1 });
    const claims = [
      { deployment: "shop/a", site, ...first },
      { deployment: "shop/b", site, ...second },
    ];
    const owners = settle({ stored: new Map(), before: new Map(), claims, unheard: new Set(), nowMs: 0 });
    return [...servingClaims(owners, claims).values()].flat().length;
  };
  expect(serving({}, {})).toBe(2);
  expect(serving({ hasHostAccess: true }, { hasHostAccess: true })).toBe(2);
  expect(serving({ hasHostAccess: true }, {})).toBe(1);
  expect(serving({ site: siteOf() }, {})).toBe(1);
  expect(serving({}, { site: siteOf() })).toBe(1);
  expect(serving({}, { deployment: "test/b" })).toBe(1);
  const verifiedBy = (service: string): Partial<Claim> => {
    const item = { host: "a.example", port: 80, backends: { web: 1 }, auth: { service, port: 1 } };
    return { site: defined(readSites([item], []).sites[0], "a site") };
  };
  expect(serving(verifiedBy("sso"), verifiedBy("shop/sso"))).toBe(2);
  expect(serving(verifiedBy("sso"), {})).toBe(2);
  expect(serving({}, verifiedBy("sso"))).toBe(1);
  expect(serving(verifiedBy("other"), verifiedBy("sso"))).toBe(1);
});

test.each([
  ["users", [`ann:$2b$05$${"a".repeat(53)}`], [`bob:$2b$05$${"a".repeat(53)}`]],
  ["addresses", ["192.0.2.0/24"], ["10.0.0.0/8"]],
])("a deployment with %s shares a site only with an owner that has the same ones", (field, own, other) => {
  const claimOf = (deployment: Claim["deployment"], value?: string[]): Claim => {
    const item = { host: "a.example", port: 80, backends: { web: 1 }, ...(value && { [field]: value }) };
    return { deployment, site: defined(readSites([item], []).sites[0], "a site") };
  };
  const serving = (first?: string[], second?: string[]): number => {
    const claims = [claimOf("shop/a", first), claimOf("shop/b", second)];
    const owners = settle({ stored: new Map(), before: new Map(), claims, unheard: new Set(), nowMs: 0 });
    return [...servingClaims(owners, claims).values()].flat().length;
  };
  expect([serving(own, own), serving(own)]).toEqual([2, 2]);
  expect([serving(undefined, own), serving(other, own)]).toEqual([1, 1]);
});

test("a backend's weight is divided among its ready replicas", () => {
  const weights = (...members: [Record<string, number>, number][]) =>
    replicaWeights(members.map(([backends, replicas]) => ({ site: siteOf(backends), replicas })));
  expect(weights([{ web: 1 }, 3], [{ web: 1 }, 1])).toBeUndefined();
  expect(weights([{ old: 80 }, 2], [{ new: 20 }, 1])).toEqual([256, 128]);
  expect(weights([{ old: 1 }, 2], [{ new: 99 }, 0])).toEqual([256, 0]);
  expect(weights([{ all: 1 }, 1], [{ all: 1, new: 1 }, 1])).toEqual([85, 256]);
  expect(weights([{ old: 0 }, 1])).toEqual([0]);
  expect(siteOf({ old: -1 }).kind).toBe("closed");
});

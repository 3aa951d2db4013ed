import { expect, test } from "bun:test";
import { singleContainer } from "../../model/deployment/template.ts";
import { portsClaimedField } from "./port-claims.ts";
import type { FormerVersion } from "./versions/versions.ts";

const published = singleContainer({
  image: "web",
  ports: [{ container: 80, published: 8080, protocol: "tcp" }],
});
const unpublished = singleContainer({ image: "web" });

/** Version N is declared at N seconds. Version 9 is the current one, and publishes the port. */
function claimedMsAfter(versions: Readonly<Record<number, boolean>>): number | undefined {
  const former = Object.entries(versions).map(([version, hasPort]): FormerVersion => ({
    version: Number(version),
    declaredMs: Number(version) * 1_000,
    templateHash: version,
    template: hasPort ? published : unpublished,
    outcome: "ran",
  }));
  return portsClaimedField({
    declaredMs: 1_000,
    spec: { namespace: "shop", name: "web", replicas: 1, template: published },
    rollout: { version: 9, declaredMs: 9_000, isUnderWay: false, former },
    promises: new Map(),
    templates: new Map(),
  }).portsClaimedMs?.[0];
}

test("a port that every version has published is claimed with the deployment", () => {
  expect(claimedMsAfter({ 1: true, 5: true })).toBeUndefined();
});

test("a claim begins after the last version without the port, so a rollback claims the port again", () => {
  expect(claimedMsAfter({ 1: false, 5: true })).toBe(5_000);
  expect(claimedMsAfter({ 1: true, 5: false })).toBe(9_000);
});

test("a claim without a replica does not grow older when early versions are dropped", () => {
  expect(claimedMsAfter({ 7: true, 8: true })).toBe(7_000);
});

test("a held update that never began does not interrupt a claim", () => {
  expect(claimedMsAfter({ 1: true, 10: false })).toBeUndefined();
});

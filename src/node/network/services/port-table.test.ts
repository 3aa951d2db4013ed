import { expect, test } from "bun:test";
import { placeOf } from "../../../model/network/host-port.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import { PortTable, type PortClaimant } from "./port-table.ts";

const http: PortSpec = { container: 80, published: 8_080, protocol: "tcp" };
const any: PortSpec = { container: 80, published: 0, protocol: "tcp" };
const [old, young, other] = ["a", "b", "c"].map((digit) => digit.repeat(32)) as [string, string, string];

function claimant(deployment: string, declaredMs: number, ports: readonly PortSpec[] = [http]): PortClaimant {
  return { deployment, namespace: "shop", name: `${deployment[0]}`, declaredMs, ports };
}

function running(...deployments: readonly string[]) {
  return new Map(deployments.map((id) => [id, [placeOf(http)]]));
}

/** Returns the name of the deployment that owns the port `http` on a node with these replicas. */
function ownerAmong(claimants: readonly PortClaimant[], here = running()): string | undefined {
  const table = new PortTable();
  for (const one of claimants) table.set(one.deployment, one);
  table.runHere(here);
  return table.takenFrom(other, [http])[0]?.holder;
}

test("the older claim owns a port, unless only the younger deployment runs on the node", () => {
  const both = [claimant(young, 2), claimant(old, 1)];
  expect(ownerAmong(both)).toBe("shop/a");
  expect(ownerAmong(both, running(old, young))).toBe("shop/a");
  expect(ownerAmong(both, running(young))).toBe("shop/b");
  expect(ownerAmong([])).toBeUndefined();
});

test("between claims of equal age, the lower deployment ID owns the port", () => {
  expect(ownerAmong([claimant(young, 1), claimant(old, 1)])).toBe("shop/a");
});

test("an older deployment that adds a port later does not get it, even where its replicas run without the port", () => {
  const both = [claimant(young, 2), { ...claimant(old, 1), portsClaimedMs: [3] }];
  expect(ownerAmong(both)).toBe("shop/b");
  expect(ownerAmong(both, new Map([[old, [{ ...placeOf(http), address: "192.0.2.7" }]]]))).toBe("shop/b");
});

test("a change returns the deployments that it affects", () => {
  const table = new PortTable();
  expect([...table.set(old, claimant(old, 1))]).toEqual([]);
  expect([...table.set(other, claimant(other, 0, [any]))]).toEqual([]);
  expect([...table.set(young, claimant(young, 2))]).toEqual([old]);
  expect(table.portsOf(claimant(old, 1))).toEqual([http]);
  expect(table.portsOf(claimant(young, 2))).toEqual([]);
  expect([...table.runHere(running(young, other))].toSorted()).toEqual([old, young]);
  expect(table.portsOf(claimant(young, 2))).toEqual([http]);
  expect(table.heldByOthers(claimant(old, 1)).map(({ holder }) => holder.deployment)).toEqual([young]);
  expect([...table.runHere(running(young, other))]).toEqual([]);
  expect([...table.set(young, undefined)]).toEqual([old]);
  expect(table.portsOf(claimant(old, 1))).toEqual([http]);
});

test("a direct port is not routed to other nodes, but is still reserved for its deployment", () => {
  const table = new PortTable();
  const collector = claimant(old, 1, [{ ...http, direct: true }]);
  table.set(old, collector);
  expect(table.portsOf(collector)).toEqual([]);
  expect(table.takenFrom(young, [http])).toMatchObject([{ holder: "shop/a" }]);
});

test("an owned port is refused to other deployments, but not to the owner's replicas", () => {
  const table = new PortTable();
  table.set(old, claimant(old, 1));
  expect(table.takenFrom(young, [http, any])).toEqual([{ port: 8_080, protocol: "tcp", holder: "shop/a" }]);
  expect(table.takenFrom(old, [http])).toEqual([]);
});

test("deployments can share a port on different addresses, but not with one that uses all addresses", () => {
  const table = new PortTable();
  const at = (address: string): PortSpec => ({ ...http, address });
  table.set(old, claimant(old, 1, [at("192.0.2.7")]));
  expect(table.takenFrom(young, [at("192.0.2.8")])).toEqual([]);
  table.set(young, claimant(young, 2, [at("192.0.2.8")]));
  expect(table.portsOf(claimant(young, 2, [at("192.0.2.8")]))).toEqual([at("192.0.2.8")]);
  expect(table.takenFrom(other, [{ ...http, local: true }])).toEqual([]);
  const [taken] = table.takenFrom(other, [http]);
  expect(taken).toEqual({ port: 8_080, protocol: "tcp", holder: "shop/a" });
});

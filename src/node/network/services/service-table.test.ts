import { expect, test } from "bun:test";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../../model/network/endpoints.ts";
import type { OverlayService } from "../../../ports/overlay.ts";
import { replicaAddress } from "../../../model/network/address.ts";
import { deadGraceMs } from "./lost-backends.ts";
import { ServiceTable } from "./service-table.ts";

const [self, near, far] = ["0", "1", "2"].map((digit) => digit.repeat(32)) as [string, string, string];
const deployment = "a".repeat(32);

const replicaAt = (replica: number, node: string): ReplicaEndpoint => ({
  replica,
  node,
  network: { ipv4: `10.208.${2 * [self, near, far].indexOf(node)}.${replica}` },
});

function endpointsOf(...replicas: readonly ReplicaEndpoint[]): DeploymentEndpoints {
  const name = { deployment, namespace: "shop", name: "web", group: `${deployment}.1.00000000` };
  return { ...name, epoch: 1, index: 1, declaredMs: 0, ports: [], replicas };
}

function table() {
  const reached = new Set([self, near, far]);
  const cutOff = new Set<string>();
  const lossy = new Set<string>();
  const ready = new Set([0]);
  const everywhere = new Set<string>();
  const blocks = new Map([self, near, far].map((node, block) => [node, block]));
  const told: OverlayService[] = [];
  const removed: string[] = [];
  let failures = 0;
  let now = 0;
  /** Each closed address, with the nodes that were backends at that time. */
  const closed = new Map<string, readonly string[] | undefined>();
  const services = new ServiceTable(
    {
      clock: { now: () => now },
      overlay: {
        setService: async (service) => {
          if (failures-- > 0) throw new Error("as told");
          told.push(service);
          return { ipv4: "10.223.0.1" };
        },
        removeService: async (id) => void removed.push(id),
        closeConnections: async (addresses) => {
          for (const address of addresses)
            closed.set(
              address,
              told.at(-1)?.replicas.map(({ node }) => node),
            );
        },
      },
      clientWaits: { update: () => false, remove: () => {} },
      aliases: { set() {}, async sync() {} },
      published: { portsOf: ({ ports }) => ports },
      isReached: (node) => reached.has(node),
      isLossy: (node) => lossy.has(node),
      isCutOff: (node) => cutOff.has(node),
      blockOf: (node) => blocks.get(node),
      readyHere: (_deployment, replica) =>
        ready.has(replica) ? replicaAt(replica, self).network : undefined,
      isEverywhere: (id) => everywhere.has(id),
    },
    { self, fleetPrefix: "fd000001" },
  );
  const replicas = () => told.at(-1)?.replicas.map(({ replica }) => replica);
  return {
    services,
    reached,
    cutOff,
    lossy,
    ready,
    everywhere,
    told,
    removed,
    replicas,
    fail: () => (failures = 1),
    closed,
    pass: (milliseconds: number): Promise<void> => {
      now += milliseconds;
      return services.sync();
    },
  };
}

test("a lossy node's replica drains, unless no other replica is reachable", async () => {
  const { services, lossy, cutOff, replicas, told } = table();
  lossy.add(far);
  services.set(deployment, endpointsOf(replicaAt(1, near), replicaAt(2, far)));
  await services.sync();
  expect([replicas(), told.at(-1)?.draining?.map(({ replica }) => replica)]).toEqual([[1], [2]]);
  cutOff.add(near);
  services.markNodes(new Set([near]));
  await services.sync();
  expect([replicas(), told.at(-1)?.draining]).toEqual([[2], undefined]);
});

test("a local replica has its current address, even if the endpoints are from before a reboot", async () => {
  const { services, told } = table();
  services.set(deployment, endpointsOf({ ...replicaAt(0, self), network: { ipv4: "10.208.0.99" } }));
  await services.sync();
  expect(told.at(-1)?.replicas).toMatchObject([{ replica: 0, ...replicaAt(0, self).network }]);
});

test("replicas are omitted if their node is unreachable or not in the overlay", async () => {
  const { services, reached, replicas, told } = table();
  services.set(
    deployment,
    endpointsOf(replicaAt(0, self), replicaAt(1, near), replicaAt(2, far), { replica: 3, node: near }),
  );
  await services.sync();
  expect(replicas()).toEqual([0, 1, 2]);
  expect(services.get(deployment)?.ipv4).toBe("10.223.0.1");
  reached.delete(far);
  services.markNodes(new Set([far]));
  await services.sync();
  expect(replicas()).toEqual([0, 1]);
  services.markNodes(new Set([near]));
  await services.sync();
  expect(told).toHaveLength(2);
});

test("a deployment that runs on every node prefers the local replica, unless a port is bound to one address", async () => {
  const { services, everywhere, told } = table();
  const prefers = async (...ports: DeploymentEndpoints["ports"]) => {
    services.set(deployment, { ...endpointsOf(replicaAt(0, self), replicaAt(1, near)), ports });
    await services.sync();
    return told.at(-1)?.prefersOwn;
  };
  const port = { container: 80, published: 80, protocol: "tcp" } as const;
  expect(await prefers(port)).toBeUndefined();
  everywhere.add(deployment);
  expect(await prefers(port)).toBe(true);
  expect(await prefers({ ...port, address: "192.0.2.7" })).toBeUndefined();
  expect(await prefers()).toBeUndefined();
});

test("replicas on partitioned nodes are omitted while other replicas are reachable", async () => {
  const { services, cutOff, replicas } = table();
  services.set(deployment, endpointsOf(replicaAt(1, near), replicaAt(2, far)));
  const told = async (): Promise<readonly number[] | undefined> => {
    services.markNodes(new Set([near, far]));
    await services.sync();
    return replicas();
  };
  cutOff.add(far);
  expect(await told()).toEqual([1]);
  cutOff.add(near);
  expect(await told()).toEqual([1, 2]);
  cutOff.clear();
  cutOff.add(near);
  expect(await told()).toEqual([2]);
});

test("the allow list and its changes are passed to the overlay", async () => {
  const { services, told } = table();
  services.set(deployment, { ...endpointsOf(replicaAt(0, self)), allow: ["blog/web"] });
  await services.sync();
  services.set(deployment, endpointsOf(replicaAt(0, self)));
  await services.sync();
  expect(told.map(({ allow }) => allow)).toEqual([["blog/web"], undefined]);
});

test("a service is created once a replica has a reported, reachable address", async () => {
  const { services, told, replicas, reached } = table();
  services.set(deployment, endpointsOf({ replica: 0, node: self }, { replica: 1, node: near }));
  await services.sync();
  expect(told).toEqual([]);
  // The node has reported the address, but there is no route to that node yet.
  reached.delete(near);
  services.set(deployment, endpointsOf({ replica: 0, node: self }, replicaAt(1, near)));
  await services.sync();
  expect(told).toEqual([]);
  reached.add(near);
  services.markNodes(new Set([near]));
  await services.sync();
  expect(replicas()).toEqual([1]);
});

test("a published port stays with the local replica while no replica has a reported address", async () => {
  const { services, told, removed } = table();
  services.set(deployment, endpointsOf());
  await services.sync();
  expect(told).toHaveLength(1);
  services.set(deployment, endpointsOf({ replica: 0, node: self }, { replica: 1, node: near }));
  await services.sync();
  expect(removed).toEqual([deployment]);
  services.set(deployment, endpointsOf(replicaAt(0, self), replicaAt(1, near)));
  await services.sync();
  expect(told).toHaveLength(2);
});

test("a local replica that has exited is removed before its cohort knows", async () => {
  const { services, ready, replicas } = table();
  services.set(deployment, endpointsOf(replicaAt(0, self), replicaAt(1, near)));
  await services.sync();
  ready.clear();
  services.mark([deployment]);
  await services.sync();
  expect(replicas()).toEqual([1]);
});

test("a failed update is retried, and an unfollowed service is removed once", async () => {
  const { services, told, removed, fail } = table();
  services.set(deployment, endpointsOf());
  fail();
  await expect(services.sync()).rejects.toThrow("as told");
  await services.sync();
  expect(told).toHaveLength(1);
  services.set(deployment, undefined);
  await services.sync();
  services.mark([deployment]);
  await services.sync();
  expect(removed).toEqual([deployment]);
});

test("when two replicas share an address after a block conflict, the block owner's replica is routed to", async () => {
  const { services, told } = table();
  const moved = { ...replicaAt(1, far), network: { ipv4: "10.208.2.1" } };
  services.set(deployment, endpointsOf(moved));
  await services.sync();
  const other = { ...endpointsOf(replicaAt(1, near)), deployment: "b".repeat(32) };
  services.set(other.deployment, other);
  await services.sync();
  const replicas = () => Object.fromEntries(told.map((one) => [one.deployment[0], one.replicas.length]));
  expect(replicas()).toEqual({ a: 0, b: 1 });
  services.set(other.deployment, undefined);
  await services.sync();
  expect(replicas()).toEqual({ a: 1, b: 1 });
});

const farAddresses = ["10.208.4.0", replicaAddress("fd000001", deployment, 0)] as const;

/** Returns a table whose only replica is on `far`, which has just been declared dead. */
async function withDeadNode(): Promise<ReturnType<typeof table>> {
  const made = table();
  made.services.set(deployment, endpointsOf(replicaAt(0, far)));
  await made.pass(10 * deadGraceMs);
  made.reached.delete(far);
  made.services.markNodes(new Set([far]));
  await made.pass(0);
  return made;
}

test("connections to a dead node's replica stay until its cohort removes it", async () => {
  const { services, closed, pass } = await withDeadNode();
  services.set(deployment, endpointsOf(replicaAt(0, far)));
  await pass(10 * deadGraceMs);
  expect(closed.size).toBe(0);
  services.set(deployment, endpointsOf());
  await pass(0);
  expect([...closed.keys()]).toEqual([...farAddresses]);
});

test("connections to a removed replica stay if its node returns within the grace period", async () => {
  const { services, reached, closed, pass } = await withDeadNode();
  services.set(deployment, endpointsOf());
  await pass(deadGraceMs - 1);
  reached.add(far);
  services.markNodes(new Set([far]));
  await pass(deadGraceMs);
  reached.delete(far);
  services.markNodes(new Set([far]));
  await pass(deadGraceMs - 1);
  expect(closed.size).toBe(0);
  await pass(1);
  expect(closed.size).toBe(2);
});

test("connections to a slot's IPv6 address are closed before its replacement becomes a backend", async () => {
  const { services, closed, pass } = await withDeadNode();
  services.set(deployment, endpointsOf(replicaAt(0, near)));
  await pass(deadGraceMs / 2);
  await pass(deadGraceMs / 2);
  expect([...closed]).toEqual([
    [farAddresses[1], []],
    [farAddresses[0], [near]],
  ]);
});

test("a node that dies after its replica has moved costs the replacement no connection", async () => {
  const { services, reached, closed, pass } = table();
  for (const node of [far, near]) services.set(deployment, endpointsOf(replicaAt(0, node)));
  await pass(0);
  reached.delete(far);
  services.markNodes(new Set([far]));
  await pass(deadGraceMs);
  expect([...closed.keys()]).toEqual([farAddresses[0]]);
});

/**
 * Contract tests for every overlay. An adapter's test file only passes a setup function to `runOverlaySuite`.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { serviceAddress } from "../../src/model/network/address.ts";
import type { Overlay, OverlayAlias, OverlayService } from "../../src/ports/overlay.ts";

export interface OverlayHarness {
  readonly overlay: Overlay;
  /** Opens the overlay as an agent would after a crash. The old overlay must not be used afterwards. */
  reopen(): Promise<Overlay>;
  /** Returns the service IPv4 addresses that are currently routed for replicas. */
  routedAddresses(): Promise<readonly string[]>;
  /** Returns the service IPv4 addresses whose clients wait when there is no replica. */
  waitingAddresses(): Promise<readonly string[]>;
  /** Returns the mapped ports of aliases, each backend as `ADDRESS PROTOCOL PORT TARGET`, sorted. */
  mappedPorts(): Promise<readonly string[]>;
  /** Removes everything that the test created. */
  dispose(): Promise<void>;
}

const node = "00000000000000000000000000000001";
const place = { node, fleetPrefix: "fd123456", block: "10.208.4.0/23" };

function serviceOf(digit: string): OverlayService {
  const deployment = digit.repeat(32);
  const replica = { replica: 0, node, ipv6: "fd12:3456:1:2:3:4:0:1", ipv4: "10.208.4.10" };
  return {
    deployment,
    name: `shop/${digit}`,
    ipv6: serviceAddress(place.fleetPrefix, deployment),
    replicas: [replica],
    ports: [],
  };
}

function aliasOf(digit: string, port: number, target: number): OverlayAlias {
  const backends = serviceOf("a").replicas.map((replica) => ({ ...replica, target }));
  return {
    id: digit.repeat(32),
    name: `shop/${digit}`,
    ports: [{ port, protocol: "udp", backends }],
    replicas: [],
  };
}

export function runOverlaySuite(name: string, setup: () => Promise<OverlayHarness>): void {
  describe(`overlay contract: ${name}`, () => {
    let harness: OverlayHarness;
    beforeEach(async () => {
      harness = await setup();
      await harness.overlay.join(place);
    });
    afterEach(async () => {
      await harness.dispose();
    });

    test("closing a replica's connections leaves its service routed", async () => {
      const service = serviceOf("a");
      const { ipv4 } = await harness.overlay.setService(service);
      await harness.overlay.closeConnections(service.replicas.flatMap((one) => [one.ipv4, one.ipv6]));
      expect(await harness.routedAddresses()).toEqual([ipv4]);
    });

    test("each service gets a unique, stable address", async () => {
      const { overlay } = harness;
      const first = await overlay.setService(serviceOf("a"));
      const second = await overlay.setService(serviceOf("b"));
      expect(first.ipv4).toMatch(/^\d+\.\d+\.\d+\.\d+$/);
      expect(second.ipv4).not.toBe(first.ipv4);
      expect(await overlay.setService({ ...serviceOf("a"), replicas: [] })).toEqual(first);
      await overlay.removeService(serviceOf("a").deployment);
      expect(await harness.routedAddresses()).toEqual([second.ipv4]);
      expect((await overlay.setService(serviceOf("c"))).ipv4).not.toBe(first.ipv4);
      expect(await overlay.setService(serviceOf("a"))).toEqual(first);
    });

    test("routes survive an agent restart, and stale routes are removed once the new agent has synced", async () => {
      const kept = await harness.overlay.setService(serviceOf("a"));
      const old = await harness.overlay.setService(serviceOf("b"));
      const next = await harness.reopen();
      await next.join(place);
      expect(await harness.routedAddresses()).toEqual([kept.ipv4, old.ipv4].toSorted());
      expect(await next.setService(serviceOf("a"))).toEqual(kept);
      await next.settled();
      expect(await harness.routedAddresses()).toEqual([kept.ipv4]);
    });

    test("inherited services and aliases avoid dead blocks, until the blocks return or the agent sets them", async () => {
      const remote = (digit: string): OverlayService => {
        const replica = {
          replica: 0,
          node: "2".repeat(32),
          ipv6: "fd12:3456:1:2:3:4:0:2",
          ipv4: "10.208.6.10",
        };
        return { ...serviceOf(digit), replicas: [replica] };
      };
      const local = await harness.overlay.setService(serviceOf("a"));
      const [renewed, inherited] = [
        await harness.overlay.setService(remote("b")),
        await harness.overlay.setService(remote("c")),
      ];
      const backends = [...remote("b").replicas, ...serviceOf("a").replicas].map((one, at) => ({
        ...one,
        target: 81 + at,
      }));
      const alias = await harness.overlay.setAlias({
        ...aliasOf("d", 80, 0),
        ports: [{ port: 80, protocol: "udp", backends }],
      });
      const next = await harness.reopen();
      await next.join(place);
      await next.setDeadBlocks(["10.208.6.0/23"]);
      expect(await harness.routedAddresses()).toEqual([local.ipv4]);
      expect(new Set(await harness.mappedPorts())).toEqual(new Set([`${alias.ipv4} udp 80 82`]));
      await next.setService({ ...remote("b"), replicas: [] });
      await next.setDeadBlocks([]);
      expect(await harness.routedAddresses()).toEqual([local.ipv4, inherited.ipv4].toSorted());
      expect(await harness.routedAddresses()).not.toContain(renewed.ipv4);
      expect(await harness.mappedPorts()).toEqual([`${alias.ipv4} udp 80 81`, `${alias.ipv4} udp 80 82`]);
    });

    test("an alias keeps its own address, and its ports last until they are changed, removed or stale", async () => {
      const { overlay } = harness;
      const service = await overlay.setService(serviceOf("a"));
      const kept = await overlay.setAlias(aliasOf("b", 80, 8080));
      expect(kept).not.toEqual(service);
      const stale = await overlay.setAlias(aliasOf("c", 53, 5353));
      await overlay.setAlias(aliasOf("d", 1, 2));
      await overlay.removeAlias(aliasOf("d", 1, 2).id);
      await overlay.setAlias(aliasOf("b", 81, 8081));
      const next = await harness.reopen();
      await next.join(place);
      expect(await harness.mappedPorts()).toEqual([`${kept.ipv4} udp 81 8081`, `${stale.ipv4} udp 53 5353`]);
      expect(await next.setAlias(aliasOf("b", 81, 9091))).toEqual(kept);
      const waiting = await next.setAlias({ ...aliasOf("d", 1, 2), ports: [], clientsWait: true });
      await next.settled();
      expect(await harness.mappedPorts()).toEqual([`${kept.ipv4} udp 81 9091`]);
      expect(await harness.waitingAddresses()).toEqual([waiting.ipv4]);
    });

    test("clientsWait lasts until it is cleared, or its service is removed or stale", async () => {
      const { overlay } = harness;
      const waiting = (digit: string): OverlayService => ({
        ...serviceOf(digit),
        replicas: [],
        clientsWait: true,
      });
      const kept = await overlay.setService(waiting("a"));
      const stale = await overlay.setService(waiting("b"));
      for (const digit of ["c", "d"]) await overlay.setService(waiting(digit));
      await overlay.setService(serviceOf("c"));
      await overlay.removeService(serviceOf("d").deployment);
      const next = await harness.reopen();
      await next.join(place);
      expect(await harness.waitingAddresses()).toEqual([kept.ipv4, stale.ipv4].toSorted());
      await next.setService(waiting("a"));
      await next.settled();
      expect(await harness.waitingAddresses()).toEqual([kept.ipv4]);
    });

    test("leaving removes all routes, including those of an earlier agent run", async () => {
      await harness.overlay.setService(serviceOf("a"));
      const next = await harness.reopen();
      await next.leave();
      expect(await harness.routedAddresses()).toEqual([]);
      await next.join(place);
      expect(await harness.routedAddresses()).toEqual([]);
    });

    test("view reports the MTU and no problem", async () => {
      const { problem, mtuBytes } = await harness.overlay.view();
      expect(problem).toBeUndefined();
      expect(mtuBytes).toBeGreaterThanOrEqual(1_280);
    });

    test("a trace to an unknown machine finds no route", async () => {
      const to = { node: "f".repeat(32), ipv6: "fd12:3456:9:9:9:9:0:1" };
      const steps = await harness.overlay.trace({ part: "leaving", from: undefined, to });
      expect(steps.at(-1)).toMatchObject({ at: "fabric", passes: false });
    });
  });
}

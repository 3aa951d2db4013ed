/** Layer sharing in virtual time, with the real tracker and drivers, and a model of the files and links. */
import { expect, test } from "bun:test";
import { perfectLink } from "../../src/adapters/transports/memory-network.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { BlobSharingOptions } from "../../src/node/images/blob-sharing.ts";
import { pause } from "../../src/ports/clock.ts";
import type { BlobPeers, BlobRange, LocalBlobs, PartialBlob } from "../../src/ports/image-store.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { nodeId, SharingFleet } from "../../test/sharing-fleet.ts";
import { VirtualClock } from "../world/virtual-clock.ts";

const mebibyte = 1024 * 1024;
const chunk = new Uint8Array(mebibyte);
/** About 1 Gbit/s. */
const peerMsPerChunk = 8;

/** A link that carries one chunk at a time. */
class Link {
  #freeAt = 0;

  send(clock: VirtualClock, milliseconds: number): Promise<void> {
    this.#freeAt = Math.max(this.#freeAt, clock.now()) + milliseconds;
    return pause(clock, this.#freeAt - clock.now());
  }
}

class Machine implements PartialBlob, LocalBlobs {
  /** Machine 0 is the first tracker of this digest, machine 1 the second, and so on. */
  readonly digest = `sha256:${"0".repeat(64)}`;
  readonly size: number;
  registry = "registry.example";
  readonly scopes = ["registry.example/app"];
  received = 0;
  msPerChunk = peerMsPerChunk;
  chunksSent = 0;
  isSilent = false;
  isStalled = false;
  isDone = false;
  isOff = false;
  peers: BlobPeers | undefined;
  readonly #site: Site;
  readonly #link = new Link();

  constructor(site: Site, size: number) {
    this.#site = site;
    this.size = size;
  }

  share(peers: BlobPeers): LocalBlobs {
    this.peers = peers;
    return this;
  }

  async sizeOf(): Promise<number> {
    return this.received;
  }

  async *read({ offset, length }: BlobRange): AsyncGenerator<Uint8Array> {
    // A slow holder sends smaller parts, so that it is never silent for long.
    const share = this.msPerChunk === peerMsPerChunk ? 1 : 1 / 4;
    for (let at = offset; at < Math.min(offset + length, this.received); at += share * mebibyte) {
      await this.#link.send(this.#site.clock, this.isSilent ? Infinity : share * this.msPerChunk);
      this.chunksSent += share;
      yield chunk.subarray(0, Math.min(share * mebibyte, offset + length - at));
    }
  }

  async append({ length }: Uint8Array): Promise<void> {
    this.received += length;
  }

  async verify(): Promise<boolean> {
    return this.received === this.size;
  }

  async sampleRegistry(onBytes: (bytes: number) => void, until: AbortSignal): Promise<void> {
    const site = this.#site;
    if (site.isRegistryDown) throw new Error("the registry is down");
    for (;;) {
      await site.uplink.send(site.clock, site.registryMsPerChunk / 8);
      until.throwIfAborted();
      onBytes(mebibyte / 8);
    }
  }

  async finishFromRegistry(onBytes: (bytes: number) => void): Promise<void> {
    const site = this.#site;
    if (!this.isOff) site.registryClients.push(site.machines.indexOf(this));
    while (this.received < this.size) {
      if (this.isOff || this.isStalled) await pause(site.clock, Infinity);
      await site.uplink.send(site.clock, site.registryMsPerChunk);
      this.received = Math.min(this.size, this.received + mebibyte);
      site.layersSent += mebibyte / this.size;
      onBytes(mebibyte);
    }
  }
}

class Site {
  readonly clock = new VirtualClock();
  readonly uplink = new Link();
  readonly fleet: SharingFleet;
  readonly machines: readonly Machine[];
  readonly registryClients: number[] = [];
  readonly #pulling: Machine[] = [];
  /** About 20 Mbit/s. */
  registryMsPerChunk = 400;
  isRegistryDown = false;
  layersSent = 0;

  constructor(count: number, { mebibytes = 32, seed = 1 } = {}) {
    this.fleet = new SharingFleet(this.clock, seed);
    this.fleet.network.link = { ...perfectLink, latencyMs: 0.2, jitterMs: 0.5 };
    this.machines = Array.from({ length: count }, () => new Machine(this, mebibytes * mebibyte));
  }

  async start(optionsOf: (index: number) => BlobSharingOptions = () => ({})): Promise<this> {
    for (const [index, machine] of this.machines.entries())
      await this.fleet.start(nodeId(index), machine, optionsOf(index));
    return this;
  }

  at(index: number): Machine {
    return defined(this.machines[index], "a machine");
  }

  powerOff(index: number): void {
    this.at(index).isOff = true;
    this.fleet.powerOff(nodeId(index));
  }

  pull(indexes: Iterable<number> = this.machines.keys()): this {
    for (const index of indexes) {
      const machine = this.at(index);
      this.#pulling.push(machine);
      machine.peers?.download(machine, new AbortController().signal).then(
        () => (machine.isDone = true),
        () => expect(machine.isOff).toBe(true),
      );
    }
    return this;
  }

  async run(milliseconds: number, isOver: () => boolean = () => false): Promise<void> {
    const limit = this.clock.now() + milliseconds;
    do await new Promise(setImmediate);
    while (!isOver() && this.clock.advance(limit));
  }

  async finish(): Promise<void> {
    const isOver = (): boolean => this.#pulling.every((one) => one.isDone || one.isOff || one.isStalled);
    await this.run(600_000, isOver);
    expect(isOver()).toBe(true);
  }
}

test("with partial views, a later download finds holders outside the views without querying the fleet", async () => {
  const site = new Site(20);
  site.fleet.isPartial = true;
  await site.start();
  await site.pull([5, 10]).finish();
  await site.run(120_000);
  site.fleet.messages.length = 0;
  await site.pull([15]).finish();
  expect(site.layersSent).toBe(1);
  expect(site.fleet.messages.filter((method) => method === "layer.status")).toHaveLength(3);
});

test("ten machines download a layer once, nearly as fast as one, and then become idle", async () => {
  const site = await new Site(10).start();
  await site.pull().finish();
  expect(site.layersSent).toBe(1);
  expect(site.clock.now()).toBeLessThan(1.05 * 32 * site.registryMsPerChunk);
  await site.run(1_000);
  site.fleet.messages.length = 0;
  await site.run(120_000);
  expect(site.fleet.messages).toEqual([]);
  expect(site.clock.next).toBeUndefined();
});

test.if(isLong)(
  "twenty machines with a registry as fast as their network need under three times a single pull",
  async () => {
    const site = await new Site(20, { mebibytes: 128 }).start();
    site.registryMsPerChunk = peerMsPerChunk;
    await site.pull().finish();
    expect(site.clock.now()).toBeLessThan(3 * 128 * peerMsPerChunk);
  },
);

test.each(["has forgotten the layer", "has died", "has restarted"])(
  "a later pull finds a holder after the tracker %s",
  async (fault) => {
    const site = await new Site(4).start();
    await site.pull([2]).finish();
    if (fault === "has died") site.powerOff(0);
    else if (fault === "has restarted") await site.start();
    else await site.run(3_600_000);
    await site.pull([3]).finish();
    expect(site.registryClients).toEqual([2]);
  },
);

test("a slow download from the registry is not duplicated", async () => {
  const site = await new Site(3, { mebibytes: 16 }).start();
  site.registryMsPerChunk = 10_000;
  await site.pull().finish();
  expect(site.layersSent).toBe(1);
});

test.each(["dies", "stalls"])(
  "one machine takes over when the download from the registry %s",
  async (fault) => {
    const site = await new Site(6).start();
    await site.pull([3]).run(100);
    await site.pull([0, 1, 2, 4, 5]).run(6_000);
    if (fault === "dies") site.powerOff(3);
    else site.at(3).isStalled = true;
    await site.finish();
    expect(site.registryClients).toHaveLength(2);
    expect(site.layersSent).toBeLessThan(1.2);
  },
);

test("three slow trackers send only one machine to the registry", async () => {
  const site = await new Site(8).start();
  site.fleet.beforeCall = (_from, to) => pause(site.clock, to < nodeId(3) ? 10_000 : 0);
  await site.pull([3, 4, 5, 6, 7]).finish();
  expect(site.layersSent).toBe(1);
});

test("machines that use different trackers share one download", async () => {
  const site = await new Site(5).start();
  site.fleet.network.cut(nodeId(0), nodeId(4));
  await site.pull([2, 3, 4]).finish();
  expect(site.layersSent).toBe(1);
});

test.each(["is silent", "has pruned the layer", "is dead"])(
  "a pull skips a holder that %s",
  async (fault) => {
    const site = await new Site(5).start();
    const fail = (index: number): void => {
      if (fault === "is dead") site.powerOff(index);
      else if (fault === "is silent") site.at(index).isSilent = true;
      else site.at(index).received = 0;
    };
    await site.pull([1, 2]).finish();
    fail(1);
    await site.pull([3]).finish();
    expect(site.layersSent).toBe(1);
    for (const index of [2, 3]) fail(index);
    await site.pull([0, 4]).finish();
    expect(site.layersSent).toBe(2);
  },
);

/** Returns a site whose machine 1 has the layer, and sends at about 4 Mbit/s. */
async function siteWithSlowHolder(): Promise<Site> {
  const site = await new Site(4).start();
  await site.pull([1]).finish();
  site.at(1).msPerChunk = 2_100;
  return site;
}

test("machines leave a slow holder for a faster registry, and share one download", async () => {
  const site = await siteWithSlowHolder();
  site.registryMsPerChunk = 40;
  await site.pull([0, 2, 3]).finish();
  expect(site.registryClients).toHaveLength(2);
  expect(site.at(1).chunksSent).toBeLessThan(8);
});

test.each(["is slower", "is down"])("a machine keeps a slow holder if the registry %s", async (state) => {
  const site = await siteWithSlowHolder();
  if (state === "is down") site.isRegistryDown = true;
  else site.registryMsPerChunk = 4_000;
  await site.pull([2]).finish();
  expect(site.registryClients).toEqual([1]);
});

test("a machine leaves a slow holder for a fast holder", async () => {
  const site = await siteWithSlowHolder();
  site.isRegistryDown = true;
  await site.pull([2]).finish();
  site.at(1).chunksSent = 0;
  await site.pull([3]).finish();
  expect(site.at(1).chunksSent).toBeLessThan(3);
});

test.each([1, 2])("a loaded image does not come from the slow holder %d", async (slow) => {
  const site = await new Site(3).start();
  await site.pull([1, 2]).finish();
  Object.assign(site.at(slow), { msPerChunk: 2_100, chunksSent: 0 });
  const receiver = site.at(0);
  const holders = defined(receiver.peers, "peers").holders("app", [nodeId(1), nodeId(2)]);
  const { signal } = new AbortController();
  void holders.preferFastest(receiver, signal).then(() =>
    holders.read(receiver.digest, receiver.size, signal, async (chunks) => {
      for await (const part of chunks) await receiver.append(part);
    }),
  );
  await site.run(2_000);
  expect(receiver.received).toBe(receiver.size);
  expect(site.at(slow).chunksSent).toBeLessThan(1);
});

test("two distant sites download a layer once each", async () => {
  const site = await new Site(8).start();
  const isNear = (a: string, b: string): boolean => a < nodeId(4) === b < nodeId(4);
  site.fleet.minRoundTripMs = () => undefined;
  site.fleet.beforeCall = (from, to) => pause(site.clock, isNear(from, to) ? 0 : 60);
  await site.pull().finish();
  expect(site.registryClients.map((index) => index < 4)).toEqual([true, false]);
});

test("a machine does not wait for a download from another registry", async () => {
  const site = await new Site(2).start();
  site.at(1).registry = "other.example";
  await site.pull().run(100);
  expect(site.registryClients).toHaveLength(2);
});

test.each(["the layer is small", "sharing is off"])(
  "machines send nothing to each other if %s",
  async (reason) => {
    const site = new Site(3, { mebibytes: reason === "the layer is small" ? 8 : 16 });
    await site.start(() => ({ layerSharing: reason === "sharing is off" ? "off" : "on" }));
    await site.pull().finish();
    expect(site.layersSent).toBe(3);
    expect(site.fleet.messages).toEqual([]);
  },
);

test("a machine with sharing off is not used as a holder", async () => {
  const site = await new Site(3).start((index) => ({ layerSharing: index === 0 ? "off" : "on" }));
  await site.pull([0]).finish();
  await site.pull([1, 2]).finish();
  expect(site.layersSent).toBe(2);
});

test.each(seeds(4, 100))(
  "each power loss adds at most one download from the registry (seed %d)",
  async (seed) => {
    const rng = createRng(seed);
    const site = (await new Site(8, { seed }).start()).pull();
    for (let loss = 0; loss < 3; loss += 1) {
      await site.run(rng.int(6_000));
      site.powerOff(rng.int(4));
    }
    await site.finish();
    expect(site.registryClients.length).toBeLessThanOrEqual(4);
    expect(site.layersSent).toBeLessThanOrEqual(1.5);
  },
);

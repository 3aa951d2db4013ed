/** Tests of the node's side of a volume copy, with the in-memory copier. */
import { expect, test } from "bun:test";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { MemoryCopier } from "../../src/adapters/volumes/memory-copier.ts";
import { MemoryVolumes } from "../../src/adapters/volumes/memory-volumes.ts";
import { VolumeTransfers, type VolumeTransfersPorts } from "../../src/node/containers/volume-transfers.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { encode } from "../../src/wire/encoding/codec.ts";
import { silentLogger } from "../integration/oci-rig.ts";
import { streamPair } from "./stream-pair.ts";

const owner = { deployment: "1".repeat(32), namespace: "shop", name: "db" };
const moveSet = ["data", "logs"].map((volume) => ({ owner, volume }));
const system = new SystemClock();
let skippedMs = 0;
const clock: Clock = {
  now: () => system.now() + skippedMs,
  wallMs: () => system.wallMs() + skippedMs,
  at: (when, callback) => system.at(when - skippedMs, callback),
};

/** Creates a node whose streams loop back to itself, and which expects the move `agreed`. */
async function node() {
  const volumes = new MemoryVolumes();
  for (const { volume } of moveSet) {
    await volumes.directory(owner, volume, { replica: 0, promise: "g/1", atMs: 5 });
    volumes.files(owner.deployment, volume)?.set("file", "12345");
  }
  const handlers: Parameters<VolumeTransfersPorts["peers"]["handleStream"]>[1][] = [];
  const peers: VolumeTransfersPorts["peers"] = {
    handleStream: (_name, handler) => handlers.push(handler),
    open: async (to, _name, header) => {
      const [near, far] = streamPair();
      for (const handler of handlers) handler(to, encode(header), far);
      return near;
    },
  };
  const copier = new MemoryCopier({ volumes, clock });
  const expects: VolumeTransfersPorts["expects"] = (_from, { move }) => move === "agreed";
  const store = { get: async () => undefined, commit: async () => {} };
  return {
    copier,
    copies: new VolumeTransfers({ peers, copier, clock, store, logger: silentLogger, expects }),
  };
}

test("a pass covers all volumes, and a node accepts only the move that it expects", async () => {
  const { copier, copies } = await node();
  const refused = await copies.open("n2", "other", moveSet);
  await expect(refused.pass({ isLast: true })).rejects.toThrow("cannot be copied");
  const transfer = await copies.open("n2", "agreed", moveSet);
  expect(await transfer.pass({ isLast: true })).toMatchObject({ files: 2, bytes: 10, sentBytes: 10 });
  transfer.close();
  expect(await copier.incoming()).toEqual(moveSet.map((one) => ({ ...one, move: "agreed", isWhole: true })));
});

test("an old copy is kept for 7 days", async () => {
  const { copier, copies } = await node();
  const dayMs = 86_400_000;
  skippedMs += dayMs;
  await copier.setAside({ owner, volume: "logs", move: "a", atMs: clock.wallMs() });
  skippedMs += 0.2 * dayMs;
  await copier.setAside({ owner, volume: "data", move: "a", atMs: clock.wallMs() });
  skippedMs += 6.9 * dayMs;
  await copies.removeExpired();
  expect(await copier.oldCopies()).toMatchObject([{ volume: "data" }]);
});

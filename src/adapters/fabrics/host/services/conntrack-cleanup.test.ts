import { expect, test } from "bun:test";
import type { Logger } from "../../../../ports/logger.ts";
import { attribute } from "../../../../linux/network/netlink.ts";
import { ServiceConnections } from "./conntrack-cleanup.ts";

/**
 * A conntrack entry: an established IPv4 connection with five days left, to a replica that is not a backend
 * of any service.
 */
const connection = Buffer.concat([
  Buffer.alloc(16),
  Buffer.from([2, 0, 0, 0]),
  attribute(7, Buffer.from([0, 6, 0x97, 0x80])),
]);

const fail = (message: string): never => expect.unreachable(message);
const log: Logger = { error: fail, warn: fail, info: fail, debug: fail, child: () => log };

/** Returns the pauses that follow scans of the given durations. */
async function pausesAfter(scansMs: readonly number[]): Promise<readonly number[]> {
  let now = 0;
  const timers: { readonly when: number; readonly callback: () => void }[] = [];
  const scans: { readonly began: number; readonly ended: number }[] = [];
  const connections = new ServiceConnections({
    clock: {
      now: () => now,
      wallMs: () => now,
      at: (when, callback) => (timers.push({ when, callback }), () => {}),
    },
    log,
    socket: {
      *pages() {
        scans.push({ began: now, ended: (now += scansMs[scans.length] ?? 0) });
        yield [connection];
      },
      changeEach: () => [],
      close: () => {},
    },
    aliasAt: () => undefined,
    replicasOf: () => new Set(),
  });
  connections.scanSoon();
  // The code under test sets one timer at a time.
  for (let next = timers.pop(); next !== undefined && scans.length <= scansMs.length; next = timers.pop()) {
    now = next.when;
    next.callback();
    await new Promise(setImmediate);
  }
  connections.close();
  return scans.slice(1).map(({ began }, index) => began - (scans[index]?.ended ?? 0));
}

test("one slow scan, as in an agent stall, does not delay the next scan", async () => {
  expect(await pausesAfter([1_000, 1, 1_000, 1])).toEqual([2_000, 2_000, 2_000, 2_000]);
});

test("consistently slow scans are limited to a fiftieth of the time", async () => {
  expect((await pausesAfter([300, 300, 300])).slice(1)).toEqual([15_000, 15_000]);
});

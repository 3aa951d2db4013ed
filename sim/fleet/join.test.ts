import { expect, test } from "bun:test";
import { protocolVersions } from "../../src/model/fleet/protocol.ts";
import { MemoryNetwork, perfectLink } from "../../src/adapters/transports/memory-network.ts";
import { MemoryTransport } from "../../src/adapters/transports/memory-transport.ts";
import { MemoryDisk, MemoryStore } from "../../src/adapters/stores/memory-store.ts";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { Clock } from "../../src/ports/clock.ts";
import type { Logger } from "../../src/ports/logger.ts";
import { Membership } from "../../src/node/fleet/membership/membership.ts";

const logger: Logger = { error() {}, warn() {}, info() {}, debug() {}, child: () => logger };
const clock: Clock = {
  now: () => performance.now(),
  wallMs: () => Date.now(),
  at: (when, callback) => {
    const timer = setTimeout(callback, Math.max(0, when - performance.now()));
    return () => clearTimeout(timer);
  },
};

async function startNode(network: MemoryNetwork, letter: string): Promise<Membership> {
  const id = letter.repeat(32);
  const addresses = [`${letter}:7`];
  const transport = new MemoryTransport(network, { id, addresses });
  const fleet = new Membership(
    {
      transport,
      clock,
      logger,
      store: new MemoryStore({ disk: new MemoryDisk() }),
      machineAddresses: () => [],
    },
    {
      id,
      name: letter,
      addresses,
      meta: { freeCpuMillis: 1, freeMemoryBytes: 1, protocolVersions },
      seed: 1,
      membership: membershipDefaults,
    },
  );
  await transport.start({
    datagram: (from, payload) => fleet.receiveDatagram(from, payload),
    post: () => {},
    call: async (_from, _method, payload) => fleet.receivePushPull(payload),
    open: (_from, _method, _header, stream) => stream.abort(),
  });
  fleet.start();
  return fleet;
}

/** Resolves when node `letter` has joined the fleet. */
function met(fleet: Membership, letter: string): Promise<void> {
  return new Promise((resolve) =>
    fleet.listen((event) => {
      if (event.kind === "member-joined" && event.member.name === letter) resolve();
    }),
  );
}

test("a node joins the member at an address, even if it remembers a different member there", async () => {
  const network = new MemoryNetwork({ clock, rng: createRng(1) }, { link: perfectLink });
  const a = await startNode(network, "a");
  const b = await startNode(network, "b");
  const c = await startNode(network, "c");
  const meetings = [met(a, "b"), met(b, "a"), met(c, "a"), met(a, "c")];
  b.join([], ["a:7"]);
  // The remembered address belongs to another node by now.
  c.join([{ id: "d".repeat(32), addresses: ["a:7"] }], []);
  expect(c.isSearching).toBe(true);
  await Promise.all(meetings);
  expect(c.members().map(({ name }) => name)).toContain("a");
  expect(c.isSearching).toBe(false);
  for (const fleet of [a, b, c]) fleet.close();
});

test("a node that reaches no peer still lists the members of its fleet", async () => {
  const network = new MemoryNetwork({ clock, rng: createRng(1) }, { link: perfectLink });
  const a = await startNode(network, "a");
  const [self] = a.members();
  const gone = { ...defined(self, "itself"), id: "d".repeat(32), name: "d", addresses: ["d:7"] };
  await a.resume([gone], [], []);
  const known = (): readonly string[] => a.allKnownMembers().map(({ name, status }) => `${name} ${status}`);
  expect(known()).toEqual(["a alive", "d suspect"]);
  const meeting = met(a, "b");
  const b = await startNode(network, "b");
  b.join([], ["a:7"]);
  await meeting;
  // After a fleet-wide power loss no node knows more, so `d` stays suspect until one hears from it.
  expect(known()).toEqual(["a alive", "b alive", "d suspect"]);
  const returning = met(a, "d");
  const d = await startNode(network, "d");
  d.join([], ["a:7"]);
  await returning;
  expect(known()).toEqual(["a alive", "b alive", "d alive"]);
  for (const fleet of [a, b, d]) fleet.close();
});

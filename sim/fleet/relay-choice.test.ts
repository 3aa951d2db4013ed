import { expect, test } from "bun:test";
import { protocolVersions } from "../../src/model/fleet/protocol.ts";
import { VirtualClock } from "../world/virtual-clock.ts";
import type { MemberRecord } from "../../src/model/fleet/member.ts";
import { ReachableMembers } from "../../src/node/fleet/reachability/reachable-members.ts";
import { RelayConnections } from "../../src/node/fleet/reachability/relay-connections.ts";

test("a member with a WireGuard key becomes the first relay, and the replaced connection is closed later", async () => {
  const record = (id: string): MemberRecord => ({
    ...{ id, name: id, addresses: [`${id}:7440`], incarnation: 1, status: "alive" },
    meta: {
      freeCpuMillis: 0,
      freeMemoryBytes: 0,
      protocolVersions,
      ...(id === "c" && { wireguard: "key" }),
    },
  });
  const clock = new VirtualClock();
  const reachable = new ReachableMembers(record, "self");
  const events: string[] = [];
  const relays = new RelayConnections({
    clock,
    reachable,
    logger: { info: () => {}, warn: () => {} },
    membership: { record },
    changed: (now) => events.push(now.map(({ id }) => id).join()),
    transport: {
      post: () => {},
      listenThrough: async ({ id }) => ({
        closed: new Promise(() => {}),
        close: () => events.push(`close ${id}`),
      }),
    },
  });
  for (const id of ["a", "b", "c"]) reachable.update(record(id));
  relays.start([record("a"), record("b")]);
  while (clock.advance(60_000)) await Promise.resolve();
  relays.close();
  expect(events.slice(-3)).toEqual(["a,b", "c,a", "close b"]);
});

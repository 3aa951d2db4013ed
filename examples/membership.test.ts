import { afterEach, expect, test } from "bun:test";
import type { MembershipEvent } from "../src/core/membership/protocol.ts";
import { startNode, type ExampleNode } from "./membership.ts";

const nodes: ExampleNode[] = [];

afterEach(async () => {
  await Promise.all(nodes.splice(0).map((node) => node.stop()));
});

/** `until` checks its condition after every event. The test's timeout bounds the wait. */
function watcher(): { listen(event: MembershipEvent): void; until(holds: () => boolean): Promise<void> } {
  let wake = (): void => {};
  return {
    listen: () => wake(),
    until: async (holds) => {
      while (!holds()) {
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      }
    },
  };
}

test("three nodes on loopback discover each other, and a stopped node becomes suspect and rejoins after a restart", async () => {
  const { listen, until } = watcher();
  const events: MembershipEvent[] = [];
  const record = (event: MembershipEvent): void => {
    events.push(event);
    listen(event);
  };
  for (let i = 0; i < 3; i++) nodes.push(await startNode(0, record));
  const [first, second, third] = nodes;
  if (first === undefined || second === undefined || third === undefined) throw new Error("three nodes");
  second.join(first.address);
  third.join(first.address);
  await until(() => nodes.every(({ machine }) => machine.members().length === 3));
  expect(first.machine.members().map(({ status }) => status)).toEqual(["alive", "alive", "alive"]);

  await third.stop();
  await until(() => first.machine.member(third.machine.self.id)?.status === "suspect");
  // The machine refuses connections, so it is still up. The node gets a grace period before it is declared
  // dead.
  expect(events.some(({ kind }) => kind === "member-refused")).toBe(true);
  expect(events.some(({ kind }) => kind === "member-dead")).toBe(false);

  const port = Number(third.address.split(":")[1]);
  nodes[2] = await startNode(port, record);
  nodes[2].join(first.address);
  await until(() => first.machine.member(third.machine.self.id)?.status === "alive");
});

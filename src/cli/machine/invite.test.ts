import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { defined } from "../../model/assert.ts";

test("invites are listed until they expire, and a revoked invite is invalid on every node", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, world } = node;
  try {
    await muster("invite --ttl 2h --reusable");
    await muster("invite");
    const rows = (await muster("invite ls")).out.split("\n").map((row) => row.split(/ {2,}/));
    expect(rows).toEqual([
      ["INVITE", "MADE BY", "AGE", "ENDS IN", "LETS IN"],
      ["00010000", "n1", expect.any(String), expect.any(String), "any number"],
      ["00020000", "n1", expect.any(String), expect.any(String), "one machine, through n1"],
      [""],
    ]);
    expect((await muster("invite rm 0001")).out).toBe("00010000: revoked\n");
    expect((await muster("invite ls")).out).not.toContain("00010000");
    for (const { agent } of world.nodes) {
      const { invites } = defined(agent, "an agent").fleet;
      expect(await invites.isRevoked("0001".padEnd(32, "0"))).toBe(true);
      expect(await invites.isRevoked("0002".padEnd(32, "0"))).toBe(false);
    }
    expect((await muster("invite rm 0003")).errors).toContain("no invite begins with 0003");
    expect((await muster("invite rm web")).errors).toContain("is neither an invite token nor an invite id");
    expect((await muster("invite web")).code).toBe(2);
  } finally {
    await node.close();
  }
});

test("a request that does not mention reuse gets a single-use invite", async () => {
  const node = await createMemoryNode();
  try {
    const body = JSON.stringify({ ttlMs: 60_000 });
    const headers = { "content-type": "application/json" };
    await fetch("http://muster/v1/invites", { unix: node.socketPath, method: "POST", headers, body });
    expect((await node.muster("invite --once --reusable")).code).toBe(2);
    expect((await node.agent.fleet.invites.list()).invites).toMatchObject([{ once: true }]);
  } finally {
    await node.close();
  }
});

test("a member that was offline during a revocation learns of it before it accepts the invite", async () => {
  const node = await createMemoryNode({ nodes: 3 });
  const { muster, world } = node;
  const third = world.node(3);
  try {
    await muster("invite --reusable");
    world.powerOff(third);
    expect((await muster("invite rm 0001")).errors).toContain(
      "could not notify n3; a node checks with the others",
    );
    await world.startAgent(third);
    const { fleet } = defined(third.agent, "its agent");
    await waitFor("the node knows the other nodes", async () =>
      fleet.nodes().every(({ status }) => status === "alive") && fleet.nodes().length === 3
        ? true
        : undefined,
    );
    expect(await fleet.invites.isRevoked("0001".padEnd(32, "0"))).toBe(true);
  } finally {
    await node.close();
  }
});

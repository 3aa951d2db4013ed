/**
 * Machines whose environment exceeds the bounds of the wire schemas. The world records each rejected message as a
 * failure, in these tests and in every other simulation.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pushPullMethod } from "../../src/node/fleet/membership/membership.ts";
import { startupLines } from "../../src/cli/machine/status.ts";
import { decodeAs, encode } from "../../src/wire/encoding/codec.ts";
import { fullStateSchema } from "../../src/wire/membership/messages.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { createMemoryNode } from "../../test/memory-node.ts";
import { lanLink, World, type Doubles } from "../world/world.ts";

const options = { seed: 1, nodes: 2, link: lanLink, runtimeFailures: 0, log: logDefaults };

test("machines with an exabyte disk, endless errors and invalid counters run a deployment and report on it", async () => {
  let isBroken = true;
  const runtime: Doubles["runtime"] = (real) => ({
    ...real,
    create: async (spec) => {
      if (isBroken) throw new Error(`runc failed: ${"x".repeat(100_000)}`);
      return real.create(spec);
    },
    usage: async (ids) =>
      (await real.usage(ids)).map((one) => ({ ...one, memoryBytes: NaN, memoryLimitBytes: Infinity })),
  });
  const capacity = { cpuMillis: 1_234.5, memoryBytes: 2 ** 60, diskBytes: 2 ** 63 };
  const node = await createMemoryNode({ nodes: 3, capacity, doubles: { runtime } });
  const { world } = node;
  const until = async (command: string, text: string): Promise<void> => {
    const endsAt = world.clock.now() + 60_000;
    for (;;) {
      const { code, out, errors } = await node.muster(command);
      if (out.includes(text)) return;
      if (code === 2 || world.clock.now() > endsAt) throw new Error(`${command} printed: ${out}${errors}`);
    }
  };
  try {
    world.node(2).skewMs = -world.clock.wallMs() + 0.5;
    await until("status", "3 alive");
    expect((await node.muster("run web --name web --replicas 3")).code).toBe(0);
    await until("inspect web --json", "runc failed: xxx");
    world.killAgent(world.node(3));
    void world.startAgent(world.node(3));
    isBroken = false;
    await until("ps", "3/3");
    expect(JSON.parse((await node.muster("stats --json")).out)).toHaveLength(3);
  } finally {
    await node.close();
  }
});

test("a state exchange with 17 addresses is reported once on both sides, and by muster up", async () => {
  const addresses = Array.from({ length: 17 }, (_, at) => `172.${17 + at}.0.1:7440`);
  const widened = (payload: Uint8Array): Uint8Array => {
    const state = decodeAs(fullStateSchema, payload);
    return encode({
      ...state,
      members: state.members.map((one) => ({ ...one, record: { ...one.record, addresses } })),
    });
  };
  const transport: Doubles["transport"] = (real, { index }) =>
    index === 1
      ? real
      : {
          ...real,
          datagram: () => {},
          call: (to, method, payload, limits) =>
            real.call(to, method, method === pushPullMethod ? widened(payload) : payload, limits),
        };
  const world = new World({ ...options, doubles: { transport } });
  try {
    await world.boot();
    await world.run(30_000);
    const fields = { kind: pushPullMethod, field: "members.0.record.addresses" };
    expect(world.logged("message-rejected")).toMatchObject([
      { ...fields, peer: world.node(2).id },
      { ...fields, peer: world.node(1).address },
    ]);
    const status = defined(world.node(2).agent, "an agent").fleet.status();
    expect(startupLines({ ...status, admittedBy: { address: world.node(1).address } })).toContain(
      "10.0.0.1:7440 rejects this node's messages, because the field members.0.record.addresses is invalid",
    );
    await world.run(60_000);
    expect(world.logged("message-rejected")).toHaveLength(4);
  } finally {
    await world.close();
  }
});

test("a rejected call is logged on both sides, without the rejected value", async () => {
  const world = new World(options);
  try {
    await world.boot();
    const { peers } = defined(world.node(1).agent, "an agent");
    const call = peers.call(world.node(2).id, methods.runs, { group: "hunter2" }, 1_000);
    await world.settle(
      call.catch(() => {}),
      1_000,
    );
    const fields = { kind: "cohort.runs", field: "group" };
    expect(world.logged("message-rejected")).toMatchObject([
      { ...fields, peer: "n1" },
      { ...fields, peer: "n2" },
    ]);
    expect(world.failures).toHaveLength(2);
    expect(world.failures.join()).not.toContain("hunter2");
  } finally {
    await world.close();
  }
});

test("an invalid view inside a valid response is logged with the peer and the field", async () => {
  const transport: Doubles["transport"] = (real) => ({
    ...real,
    call: async (to, method, payload, limits) =>
      method === methods.promises.name ? encode({ json: "[{}]" }) : real.call(to, method, payload, limits),
  });
  const world = new World({ ...options, doubles: { transport } });
  try {
    await world.boot();
    await world.run(5_000);
    await world.settle(defined(world.node(1).agent, "an agent").fleet.promises("fleet"), 5_000);
    expect(world.logged("message-rejected")).toMatchObject([
      { peer: "n2", kind: methods.promises.name, field: expect.stringMatching(/^0\./) },
    ]);
  } finally {
    await world.close();
  }
});

/** Cohorts whose nodes are outside each other's leaf sets. */
import { afterEach, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { nearestOnRing } from "../../src/model/fleet/ring.ts";
import { indexRefOf } from "../../src/node/fleet/directory/cohort-records.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { isLong } from "../../test/rounds.ts";
import { replicatedSpec } from "../storage/one-volume.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  apply,
  areFarApart,
  bootFleet,
  closeWorld,
  memberOn,
  holdersOf,
  inspect,
  keyOf,
  knows,
  label,
  leaderOf,
  membersOf,
  nextRequest,
  runsOn,
  settled,
  specOf,
  strangerOf,
  strangersOf,
  world,
} from "./harness.ts";
import { beatsChannel } from "../../src/node/cohorts/liveness/heartbeat-batcher.ts";
import type { Transport } from "../../src/ports/transport.ts";

afterEach(closeWorld);

/** Returns the keys and values on a node's disk that contain one of the texts. */
function rowsWith({ disk }: SimulatedNode, ...texts: readonly string[]): readonly string[] {
  return [...disk.records, ...disk.logs]
    .flatMap(([table, rows]) =>
      [...rows].map(([key, value]) => `${table} ${key} ${Buffer.from(value).toString("latin1")}`),
    )
    .filter((row) => texts.some((text) => row.includes(text)));
}

test.if(isLong)(
  "20 replicas on 15 of 60 nodes are known only to those 15, and run again within 2 s of a death",
  async () => {
    await bootFleet({ nodes: 60 });
    const name = "checkout";
    const id = deploymentIdOf("default", name);
    await label(world.nodes.slice(-15), "pool");
    await apply(world.node(1), specOf(name, { replicas: 20, place: { on: ["pool"] } }));
    await world.run(2_000);
    expect(new Set(holdersOf(name)).size).toBe(15);
    expect(membersOf(name).every((node) => holdersOf(name).includes(node))).toBe(true);

    const ring = world.nodes.map((node) => node.id).toSorted();
    const involved = new Set([...holdersOf(name).map((node) => node.id), ...nearestOnRing(id, ring, 5)]);
    const index = indexRefOf("default").key;
    const storing = (isIndex: boolean) =>
      new Set(
        world.nodes
          .filter((node) => rowsWith(node, id, name).some((row) => row.includes(index) === isIndex))
          .map((node) => node.id),
      );
    expect(storing(false)).toEqual(involved);
    expect(storing(true)).toEqual(new Set(nearestOnRing(index, ring, 5)));

    const times: number[] = [];
    while (times.length < (isLong ? 7 : 3)) {
      const victim = defined(
        holdersOf(name).find((node) => areFarApart(node, leaderOf(name))),
        "a distant holder",
      );
      const from = world.clock.now();
      world.powerOff(victim);
      expect(await world.until(() => holdersOf(name).length === 20, 10_000)).toBe(true);
      times.push(world.clock.now() - from);
      await world.run(700);
    }
    expect(times.toSorted((a, b) => a - b)[times.length >> 1]).toBeLessThan(2_000);
  },
);

test.if(isLong)("a volume moves to a stranger, and a stopped deployment finds its data there", async () => {
  await bootFleet({ nodes: 30 });
  const template = singleContainer({
    image: "web",
    mounts: [{ kind: "volume", volume: "data", target: "/data", readOnly: false }],
  });
  await apply(world.node(1), specOf("db", { template }));
  const source = defined(holdersOf("db")[0], "a holder");
  await apply(source, specOf("db", { template, replicas: 0 }));
  const target = strangerOf(source, ...membersOf("db"));
  const { moves } = agentOf(strangerOf(source));
  const begun = await settled(moves.begin({ ...keyOf("db"), to: target.name }, {}));
  assert(begun.ok, JSON.stringify(begun));
  await world.run(4_000);
  expect((await settled(moves.list())).moves).toMatchObject([{ stage: "moved", toName: target.name }]);
  expect(membersOf("db").every((member) => knows(member, target))).toBe(true);
  await apply(source, specOf("db", { template }));
  await runsOn("db", [target]);
});

test.if(isLong)(
  "a replicated volume gets its second copy on a stranger, which takes over when a third node orders down",
  async () => {
    await bootFleet({ nodes: 30 });
    const spec = { ...replicatedSpec(), ...keyOf("db"), place: { on: ["ssd"] } };
    await apply(world.node(1), { ...spec, replicas: 0 });
    const primary = defined(
      world.live.find((node) => !membersOf("db").includes(node)),
      "a node without a vote",
    );
    await label([primary], "ssd");
    await apply(primary, spec);
    const secondary = strangerOf(primary, leaderOf("db"));
    await label([secondary], "ssd");
    const current = () => memberOn(leaderOf("db"), "db")?.state?.copies.get(0)?.current;
    expect(await world.until(() => current()?.length === 2, 20_000)).toBe(true);
    await world.run(500);
    expect([primary, ...membersOf("db")].every((node) => knows(node, secondary))).toBe(true);
    const third = defined(
      strangersOf(primary).find((node) => node !== secondary),
      "a stranger",
    );
    await settled(agentOf(third).fleet.leave(primary.name, { force: false, forget: false }), 60_000);
    await runsOn("db", [secondary]);
  },
);

test.if(isLong)(
  "a stranger reads the names of a cohort's nodes, and learns that the quorum is lost",
  async () => {
    await bootFleet();
    await apply(world.node(1), specOf("bank", { guarantee: "exclusive" }));
    const voters = membersOf("bank");
    const stranger = strangerOf(...voters.slice(1));
    expect((await inspect(stranger, "bank")).replicas.map(({ nodeName }) => nodeName)).toEqual(
      holdersOf("bank").map(({ name }) => name),
    );
    for (const voter of voters.slice(1)) world.powerOff(voter);
    await world.run(4_000);
    const scaled = JSON.stringify(
      await settled(agentOf(stranger).deployments.scale(keyOf("bank"), 0, nextRequest())),
    );
    expect(scaled).toContain("1 of its 3 voters is up");
    for (const { name } of voters.slice(1)) expect(scaled).toContain(`${name} is dead`);
  },
);

test.if(isLong)("a holder still knows after a minute that its voters have died", async () => {
  await bootFleet({ nodes: 24 });
  const spec = specOf("bank", { guarantee: "exclusive" });
  await apply(world.node(1), { ...spec, replicas: 0 });
  // The followers create their Raft members after the leader.
  await world.until(() => membersOf("bank").length === 3, 1_000);
  const voters = membersOf("bank");
  const holder = strangerOf(...voters);
  await apply(holder, { ...spec, place: { on: [`node=${holder.name}`] } });
  for (const voter of voters) world.powerOff(voter);
  // The voters' own subscriptions to the holder expire meanwhile.
  await world.run(75_000);
  expect(voters.map(({ id }) => agentOf(holder).discovery.known(id)?.status)).toEqual([
    "dead",
    "dead",
    "dead",
  ]);
});

test.if(isLong)("the followers of an idle cohort send keepalives only to their distant leader", async () => {
  const beats: string[] = [];
  const transport = (real: Transport, { id }: SimulatedNode): Transport => {
    const post = real.post.bind(real);
    real.post = (to, channel, ...rest) => {
      if (channel === beatsChannel) beats.push(`${id} ${to.id}`);
      post(to, channel, ...rest);
    };
    return real;
  };
  await bootFleet({ doubles: { transport } });
  const ring = world.nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  await label(
    ring.filter((_node, at) => at % 5 === 0),
    "pool",
  );
  await apply(world.node(1), specOf("web", { replicas: 5, place: { on: ["pool"] } }));
  await world.run(11_000);
  const leader = leaderOf("web");
  expect(membersOf("web").some((node) => areFarApart(node, leader))).toBe(true);
  beats.length = 0;
  await world.run(2_000);
  expect(beats.filter((pair) => !pair.includes(leader.id))).toEqual([]);
  // Four pairs, two directions, twice a second. Raft's own heartbeats would make it 80.
  expect(beats.length).toBeWithin(24, 41);
});

import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import type { PortSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const ports: readonly PortSpec[] = [{ container: 80, published: 8_080, protocol: "tcp" }];
const specOf = (name: string, replicas: number) => ({
  ...{ namespace: "default", name, replicas },
  template: singleContainer({ image: "web", ports: name === "web" ? ports : [] }, { stopTimeoutMs: 1_000 }),
});
const web = deploymentIdOf("default", "web");
const db = deploymentIdOf("default", "db");
const labelOf = (deployment: string): string => (deployment === web ? "default/web" : "default/db");

/** Returns the slots and nodes of the replicas that actually run. */
function truthOf(world: World, deployment: string): string {
  const running = world.running().filter((one) => one.deployment === labelOf(deployment));
  return running
    .map(({ replica, node }) => `${replica}@${node.name}`)
    .toSorted()
    .join();
}

function seenBy(world: World, node: SimulatedNode, deployment: string): string | undefined {
  const followed = node.agent?.endpointsDriver.current(deployment);
  if (followed?.isFresh !== true) return undefined;
  const nameOf = (id: string): string | undefined => world.nodes.find((one) => one.id === id)?.name;
  const replicas = followed.endpoints?.replicas ?? [];
  return replicas
    .map(({ replica, node: id }) => `${replica}@${nameOf(id)}`)
    .toSorted()
    .join();
}

const isSeen =
  (world: World, deployment: string, by = world.live) =>
  (): boolean =>
    by.every((node) => seenBy(world, node, deployment) === truthOf(world, deployment));

async function fleetOf(seed: number, nodes: number) {
  const world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  let requests = 0;
  const declare = async (name: string, replicas: number): Promise<void> => {
    const agent = defined(world.live[0]?.agent, "an agent");
    const options = { requestId: `r${++requests}`, createOnly: false };
    const response = await world.settle(agent.deployments.declare(specOf(name, replicas), options), 10_000);
    assert(response?.ok === true, `refused: ${JSON.stringify(response)}`);
    const isComplete = (): boolean =>
      world.running().filter((one) => one.deployment === `default/${name}`).length === replicas;
    expect(await world.until(isComplete, 20_000)).toBe(true);
  };
  return { world, declare };
}

test.each([...seeds(1, 3), 21])(
  "seed %d: despite node failures, all nodes know the endpoints of published deployments, and subscribers those of others",
  async (seed) => {
    const { world, declare } = await fleetOf(seed, 6);
    try {
      const followers = world.nodes.slice(0, 3);
      // Subscribing works even before the deployment exists.
      for (const { agent } of followers) agent?.endpointsDriver.follow(db);
      await world.run(1_000);
      expect(followers[0]?.agent?.endpointsDriver.current(db)).toEqual({
        ...{ deployment: db, endpoints: undefined, isFresh: true },
      });
      await declare("web", 4);
      await declare("db", 3);
      expect(await world.until(isSeen(world, web), 500)).toBe(true);
      expect(await world.until(isSeen(world, db, followers), 500)).toBe(true);
      expect(world.node(6).agent?.endpointsDriver.current(db)).toBeUndefined();
      const leaderOf = (deployment: string): SimulatedNode =>
        defined(
          world.live.find(({ agent }) =>
            agent?.cohorts().some((member) => member.isLeader && member.record.deployment === deployment),
          ),
          "a leader",
        );
      for (const deployment of [web, db]) {
        const victim = leaderOf(deployment);
        world.powerOff(victim);
        // The next leader reschedules the replicas of the old leader's node.
        await world.run(4_000);
        expect(await world.until(isSeen(world, web), 4_000)).toBe(true);
        const left = followers.filter(({ agent }) => agent !== undefined);
        expect(await world.until(isSeen(world, db, left), 4_000)).toBe(true);
        await world.startAgent(victim);
        if (followers.includes(victim)) victim.agent?.endpointsDriver.follow(db);
        expect(await world.until(isSeen(world, web), 4_000)).toBe(true);
      }
      // Pick a node other than the leader's, so that the restart goes unnoticed and causes no election.
      const restarted = world.node(leaderOf(web) === world.node(5) ? 6 : 5);
      world.killAgent(restarted);
      const starting = world.startAgent(restarted);
      const denied: string[] = [];
      restarted.agent?.endpointsDriver.follow(db);
      restarted.agent?.endpointsDriver.listen(({ deployment, endpoints, isFresh }) => {
        if (isFresh && endpoints === undefined) denied.push(deployment);
      });
      await starting;
      expect(await world.until(isSeen(world, web), 1_500)).toBe(true);
      // The restarted agent may have been the leader of `db`.
      expect(await world.until(isSeen(world, db, [restarted]), 4_000)).toBe(true);
      expect(denied).toEqual([]);
      const cut = world.node(4);
      for (const { id } of world.nodes) if (id !== cut.id) world.net.cut(cut.id, id);
      // An isolated node is slow to declare all others dead.
      expect(await world.until(() => seenBy(world, cut, web) === undefined, 15_000)).toBe(true);
      expect(cut.agent?.endpointsDriver.current(web)?.endpoints?.replicas.length).toBeGreaterThan(0);
      world.net.healAll();
      expect(await world.until(isSeen(world, web), 15_000)).toBe(true);
      const { deployments } = defined(world.node(1).agent, "an agent");
      await world.settle(
        deployments.delete({ namespace: "default", name: "web" }, { requestId: "end" }),
        5_000,
      );
      await world.run(1_000);
      for (const { agent } of world.live) expect(agent?.endpointsDriver.current(web)).toBeUndefined();
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.if(isLong)(
  "a node that was partitioned long enough to be dropped from all member lists catches up right after it returns",
  async () => {
    const { world, declare } = await fleetOf(1, 4);
    try {
      await declare("web", 2);
      const away = world.node(4);
      for (const { id } of world.nodes) if (id !== away.id) world.net.cut(away.id, id);
      await world.run(membershipDefaults.forgetAfterMs + 60_000);
      expect(world.node(1).agent?.endpointsDriver.current(web)?.isFresh).toBe(true);
      expect(away.agent?.endpointsDriver.current(web)?.isFresh).toBe(false);
      await declare("web", 3);
      world.net.healAll();
      expect(await world.until(isSeen(world, web), 5_000)).toBe(true);
      const reachesAll = ({ routes }: SimulatedNode): boolean =>
        routes.peers.length === 3 && routes.services.get(web)?.replicas.length === 3;
      expect(await world.until(() => world.live.every(reachesAll), 5_000)).toBe(true);
    } finally {
      await world.close();
    }
  },
);

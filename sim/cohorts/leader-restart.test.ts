/**
 * The leader's agent restarts, as in an upgrade. Its machine stays up, so the voters wait for an election
 * timeout.
 */
import { expect, test } from "bun:test";
import type { DeploymentsApi } from "../../src/api/deployments.ts";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";
import { isLong } from "../../test/rounds.ts";

const key = { namespace: "default", name: "web" };

function specOf(replicas: number, secret: { readonly content?: string }) {
  const template = templateOf("web", 0);
  const files = [{ path: "/password", mode: 0o400, secret: true, ...secret } as const];
  const containers = template.containers.map((container) => ({ ...container, files }));
  return { ...key, replicas, template: { ...template, containers } };
}

const scale = (api: DeploymentsApi) => api.scale(key, 4, { requestId: "r2" });

/**
 * Returns the outcome of a write sent just as the agents of the leader and of `more` other voters are killed.
 */
async function written(seed: number, more: number, write = scale) {
  const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const at = ({ agent }: SimulatedNode) => defined(agent, "an agent").deployments;
  try {
    await world.boot();
    const spec = specOf(3, { content: "sesame" });
    await world.settle(at(world.node(1)).declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    await world.run(5_000);
    const leader = defined(
      world.live.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader)),
      "a leader",
    );
    const [asked, ...others] = world.live.filter((node) => node !== leader);
    for (const node of [leader, ...others.slice(0, more)]) world.killAgent(node);
    const requestedAt = world.clock.now();
    const response = write(at(defined(asked, "another node"))).then((outcome) => ({
      outcome,
      tookMs: world.clock.now() - requestedAt,
    }));
    await world.run(1_500);
    if (more === 0) await world.startAgent(leader);
    return defined(await world.settle(response, 10_000), "an answer");
  } finally {
    await world.close();
  }
}

test.if(isLong)("a write waits for the election, even if that takes over two seconds", async () => {
  const responses = [];
  for (let seed = 1; seed <= 30; seed++) responses.push(await written(seed, 0));
  expect(responses.filter(({ outcome }) => !outcome.ok)).toEqual([]);
  expect(Math.max(...responses.map(({ tookMs }) => tookMs))).toBeGreaterThan(1_950);
});

test("a declaration that first reads a secret from the leader also waits for the election", async () => {
  const declare = (api: DeploymentsApi) => api.declare(specOf(4, {}), { requestId: "r2", createOnly: false });
  expect((await written(1, 0, declare)).outcome).toMatchObject({ ok: true, value: { desired: 4 } });
});

test("without a majority, a write is refused within two seconds", async () => {
  const { outcome, tookMs } = await written(1, 1);
  expect(outcome).toMatchObject({ error: { code: "no-quorum" } });
  expect(tookMs).toBeLessThan(2_000);
});

test("exec and logs reach a running replica while the restarted leader's log lags", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const agent = () => defined(world.node(1).agent, "an agent");
  try {
    await world.boot();
    const spec = { ...key, replicas: 1, template: templateOf("web", 0) };
    await world.settle(agent().deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    await world.run(5_000);
    world.killAgent(world.node(1));
    await world.run(200);
    await world.startAgent(world.node(1));
    const [view, session] = [
      agent().deployments.inspect(key),
      agent().containers.exec(key, {}, { args: ["sh"], env: [] }),
    ];
    const logs = agent().containers.logs(key, { follow: false, signal: new AbortController().signal });
    expect(await world.settle(view, 5_000)).toMatchObject({ value: { replicas: [{ phase: "awarded" }] } });
    expect(await world.settle(logs, 5_000)).toMatchObject({ ok: true });
    expect(await world.settle(session, 5_000)).toMatchObject({ ok: true });
  } finally {
    await world.close();
  }
});

/** Autoscaling, in a fleet whose replicas share the load evenly. */
import { expect, test } from "bun:test";
import { probeOf } from "../../src/core/supervisor/testing/simulated-terms.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { parseVersionTag, versionTag } from "../../src/model/deployment/spec-version.ts";
import { reservedCpuOf } from "../../src/model/deployment/autoscaling.ts";
import { containerResourcesDefault, singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type Doubles } from "../world/world.ts";

const template = singleContainer({
  image: "web",
  resources: { ...containerResourcesDefault, cpuMillis: 200 },
});
const scale = { min: 2, max: 5, cpuPercent: 60 };
const web: DeploymentSpec = { namespace: "shop", name: "web", replicas: 2, scale, template };

async function fleet({ nodes = 3 } = {}) {
  /** Total load of all replicas, in percent of one replica's reservation. */
  const load = { percent: 0 };
  const counted = new Map<string, { atMs: number; cpuMicros: number }>();
  const runtime: Doubles["runtime"] = (real) => ({
    ...real,
    usage: async () =>
      (await real.usage()).map((one) => {
        const { atMs, cpuMicros } = counted.get(one.id) ?? one;
        const millis = (load.percent * reservedCpuOf(template)) / 100 / Math.max(1, world.running().length);
        const now = { ...one, cpuMicros: Math.round(cpuMicros + millis * (one.atMs - atMs)) };
        counted.set(one.id, now);
        return now;
      }),
  });
  const options = { seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults };
  const world: World = new World({ ...options, recoverAfterMs: 20_000, doubles: { runtime } });
  await world.boot();
  let requests = 0;
  const api = () => defined(world.live[0]?.agent, "an agent").deployments;
  const ask = async <T>(request: Promise<T>) => defined(await world.settle(request, 10_000), "an answer");
  const write = () => ({ requestId: `${(requests += 1)}`, createOnly: false });
  const view = async () => {
    const found = await ask(api().inspect(web));
    if (!found.ok) throw new Error(found.error.message);
    return found.value;
  };
  return { world, load, api, ask, write, view };
}

test("the replica count follows the load, despite repeated declarations and leader failures", async () => {
  const { world, load, api, ask, write, view } = await fleet();
  const declare = (spec: DeploymentSpec) => ask(api().declare(spec, write()));
  try {
    load.percent = 186;
    await declare(web);
    const basis = defined(parseVersionTag(versionTag(await view())), "a tag");
    await world.run(90_000);
    const grown = await view();
    expect(grown).toMatchObject({ desired: 4, running: 4, spec: { replicas: 4 } });
    await world.run(70_000);
    expect(await view()).toMatchObject({ freshness: { index: grown.freshness.index }, scale });
    expect(await ask(api().declare(web, { ...write(), basis }))).toMatchObject({
      value: { changed: false, desired: 4 },
    });
    expect(await ask(api().scale(web, 3, write()))).toMatchObject({ error: { code: "invalid-request" } });

    load.percent = 600;
    await world.run(70_000);
    expect(await view()).toMatchObject({ desired: 5, scale: { isOverloaded: true } });
    load.percent = 10;
    await world.run(90_000);
    const { steward: leader, scale: calm } = await view();
    expect(calm?.isOverloaded).toBeUndefined();
    world.powerOff(
      defined(
        world.nodes.find(({ id }) => id === leader),
        "a leader",
      ),
    );
    await world.run(290_000);
    expect((await view()).desired).toBe(5);
    await world.run(100_000);
    expect(await view()).toMatchObject({ desired: 2, running: 2 });

    expect(await declare({ ...web, scale: { ...scale, min: 3 } })).toMatchObject({ value: { desired: 3 } });
    const next = { ...web, template: { ...template, labels: { version: "2" } } };
    expect(await declare(next)).toMatchObject({ value: { desired: 3 } });
    expect(await ask(api().scale(web, 0, write()))).toMatchObject({ value: { desired: 0 } });
    expect(await ask(api().scale(web, 9, write()))).toMatchObject({ value: { desired: 5 } });
    const { scale: _scale, ...fixed } = web;
    expect(await declare(fixed)).toMatchObject({ value: { desired: 2 } });
  } finally {
    await world.close();
  }
  expect(world.failures).toEqual([]);
});

test.each([
  ["ready before", 0, 4],
  ["never ready", 1, 2],
])(
  "busy replicas that fail their probe count towards the load only if they were ready before: %s",
  async (_name, sickness, desired) => {
    const { world, load, api, ask, write, view } = await fleet({ nodes: 1 });
    const containers = template.containers.map((one) => ({ ...one, probes: { readiness: probeOf() } }));
    try {
      world.sickness = sickness;
      await ask(api().declare({ ...web, template: { ...template, containers } }, write()));
      // No poll of the load sees the replicas while they are ready.
      await world.run(2_000);
      world.sickness = 1;
      load.percent = 230;
      await world.run(85_000);
      expect(await view()).toMatchObject({ desired, running: 0 });
    } finally {
      await world.close();
    }
  },
);

test("the replica count survives a restore, a recovery after quorum loss and a merge, and keeps following the load", async () => {
  const { world, load, api, ask, view } = await fleet({ nodes: 5 });
  try {
    load.percent = 180;
    expect(await ask(api().restore({ epoch: 1, spec: { ...web, replicas: 3 } }))).toMatchObject({ ok: true });
    await world.run(5_000);
    expect(await view()).toMatchObject({ desired: 3, running: 3 });
    load.percent = 230;
    await world.run(80_000);
    const before = await view();
    expect(before.desired).toBe(4);

    // The first node, which gets the requests, is left with at most one voter on its side.
    const away = world.nodes
      .slice(1)
      .filter(({ id }) => before.voters?.includes(id) === true)
      .slice(0, 2);
    for (const a of away) for (const b of world.nodes) if (!away.includes(b)) world.net.cut(a.id, b.id);
    await world.run(45_000);
    const recovered = await view();
    expect([recovered.epoch > before.epoch, recovered.desired]).toEqual([true, 4]);
    load.percent = 2_000;
    await world.run(60_000);
    expect(await view()).toMatchObject({ desired: 5, scale: { isOverloaded: true } });

    world.net.healAll();
    await world.run(30_000);
    expect(await view()).toMatchObject({ desired: 5, running: 5 });
    expect(world.running()).toHaveLength(5);
    const events = await ask(
      api().events(web, { follow: false, sinceIndex: 0, signal: new AbortController().signal }),
    );
    if (!events.ok) throw new Error(events.error.message);
    const kinds = (await ask(Array.fromAsync(events.value))).map(({ kind }) => kind);
    expect([kinds.includes("scaled"), kinds.includes("conflict")]).toEqual([true, false]);
  } finally {
    await world.close();
  }
  expect(world.failures).toEqual([]);
});

const job = { ...jobDefaults, schedule: "* * * * *" };
const { scale: _scale, ...plain } = { ...web, replicas: 1 };
const nightly = { ...plain, job, template: { ...template, restart: restartOfJob(job) } };

test.each([
  ["scale", { ...web, scale }],
  ["job", { ...nightly, job: { ...job, completions: 5, parallel: 5 } }],
])("a stopped held update with %s cannot be started if it would exceed the quota", async (_name, spec) => {
  const { world, api, ask, write, view } = await fleet();
  try {
    await ask(defined(world.live[0]?.agent, "an agent").quotas.set("shop", { replicas: 3 }));
    await ask(api().declare({ ...plain, name: "migrate" }, write()));
    await ask(api().declare(plain, write()));
    const next = { ...spec, replicas: 0, after: { "shop/migrate": "ended" } } as const;
    const afterVersions = { "shop/migrate": { templateHash: "ab", epoch: 1, index: 1_000 } };
    const labelled = { ...next, template: { ...next.template, labels: { version: "2" } } };
    expect(await ask(api().declare(labelled, { ...write(), afterVersions }))).toMatchObject({ ok: true });
    expect(await ask(api().scale(web, 2, write()))).toMatchObject({ ok: false });

    await ask(defined(world.live[0]?.agent, "an agent").quotas.set("shop", { replicas: 6 }));
    expect(await ask(api().scale(web, 2, write()))).toMatchObject({ ok: true });
    expect((await view()).heldUpdate).toMatchObject({ desired: "job" in spec ? 1 : 2, peak: 5 });
    expect(await ask(api().declare({ ...plain, name: "more" }, write()))).toMatchObject({ ok: false });
  } finally {
    await world.close();
  }
});

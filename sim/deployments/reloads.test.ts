/** Reloading a config while the process is still starting, and may have no signal handler yet. */
import { afterEach, expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { probeOf } from "../../src/core/supervisor/testing/simulated-terms.ts";
import { defined } from "../../src/model/assert.ts";
import type { Probes } from "../../src/model/container/probe.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World } from "../world/world.ts";

let world: World;
afterEach(() => world.close());

const agent = () => defined(world.node(1).agent, "an agent");
const patient = probeOf({ failureThreshold: 90 });

async function setConfig(content: string): Promise<void> {
  const key = { kind: "config", namespace: "default", name: "conf" } as const;
  await world.settle(agent().configs.set(key, { content, again: false }, { requestId: content }), 10_000);
}

/** Starts a replica whose probes fail, and then changes its config. */
async function changeDuringStart(probes: Probes): Promise<void> {
  world = new World({
    ...{ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults },
    programOf: () => ({ ...waitingProgram, ignoresSignals: true }),
  });
  await world.boot();
  world.sickness = 1;
  await setConfig("old");
  const files = [{ path: "/conf", mode: 0o644, from: "conf", reload: "SIGHUP" }];
  const template = singleContainer({ image: "web", probes, files }, { stopTimeoutMs: 100 });
  const spec = { namespace: "default", name: "web", replicas: 1, template };
  await world.settle(agent().deployments.declare(spec, { requestId: "web", createOnly: false }), 10_000);
  await world.run(1_000);
  await setConfig("new");
  await world.run(4_000);
}

/** Returns the file's content and the number of signals of each running container. */
function seen(): readonly unknown[] {
  const running = world
    .node(1)
    .machine.all()
    .filter(({ status }) => status.phase === "running");
  return running.flatMap(({ spec, signals = [] }) => [spec.files?.[0]?.content, signals.length]);
}

test.each([
  ["a startup probe", { startup: patient }, 0, 1],
  ["a readiness probe", { readiness: patient }, 1, 2],
  ["no probe", {}, 1, 2],
])("a process with %s is signalled once it is up", async (_name, probes, early, total) => {
  await changeDuringStart(probes);
  expect(seen()).toEqual(["new", early]);
  world.sickness = 0;
  await world.run(30_000);
  expect(seen()).toEqual(["new", total]);
  await setConfig("newer");
  await world.run(30_000);
  expect(seen()).toEqual(["newer", total + 1]);
});

test("a signal that waits for the startup probe survives a restart of the agent", async () => {
  await changeDuringStart({ startup: patient });
  world.killAgent(world.node(1));
  await world.startAgent(world.node(1));
  world.sickness = 0;
  await world.run(30_000);
  expect(seen()).toEqual(["new", 1]);
});

test("a container that restarts while its signal waits starts with the new content", async () => {
  await changeDuringStart({ startup: probeOf({ failureThreshold: 8 }) });
  await world.run(6_000);
  world.sickness = 0;
  await world.run(30_000);
  expect(seen()).toEqual(["new", 0]);
});

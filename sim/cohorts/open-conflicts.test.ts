/** A conflict is a problem of its deployment until a user has dealt with it, or else a warning of a machine. */
import { expect, test } from "bun:test";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { findingsOf, type Finding } from "../../src/addons/notify/findings.ts";
import { FleetState } from "../../src/addons/notify/fleet-state.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { watchFleet } from "../../src/client/streams/watch-fleet.ts";
import { formatProblem, formatStatus } from "../../src/format/deployment-status.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { InProcess } from "../backups/in-process.ts";
import { musterIn } from "../storage/command-line.ts";
import type { SimulatedNode } from "../world/world.ts";
import { cut, inFleet, key, spec, type Fleet } from "./recovery-fleet.ts";

const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");
const gitops = "muster-system/gitops/0";

async function accepted(fleet: Fleet, request: Promise<{ readonly ok: boolean }>): Promise<void> {
  expect(await fleet.world.settle(request, 30_000)).toMatchObject({ ok: true });
}

/** Runs `change` while the third machine is cut off and has recovered the deployment, and then heals the network. */
async function duringPartition(
  { world }: Fleet,
  change: (majority: SimulatedNode, minority: SimulatedNode) => Promise<void>,
): Promise<void> {
  await world.run(15_000);
  cut(world, [world.node(3)]);
  await world.run(15_000);
  await change(world.node(1), world.node(3));
  await world.run(3_000);
  world.net.healAll();
  await world.run(30_000);
}

async function scaleBothSides(fleet: Fleet): Promise<void> {
  await fleet.write("declare");
  await duringPartition(fleet, async (majority, minority) => {
    await fleet.write(4, minority);
    await fleet.write(2, majority);
  });
}

/** Returns each conflict with its hint, as `muster ps` shows it. */
async function shown(fleet: Fleet): Promise<readonly string[]> {
  return problemsOf(defined(await fleet.view(), "a view"), { nowMs: fleet.world.clock.wallMs() })
    .filter((one) => one.kind === "reported" && one.needs === "attention")
    .map((one) => Object.values(formatProblem(key, one)).join(" / "));
}

/** Returns what the notify add-on finds. Like the dashboards, it reads a watch stream, here as a viewer. */
async function notified({ world }: Fleet): Promise<Finding | undefined> {
  using process = new InProcess([world]);
  const socket = process.listen(agentOf(world.node(2)), { name: "vera", role: "viewer" }, () => true);
  const state = new FleetState();
  const end = new AbortController();
  const read = async (): Promise<void> => {
    for await (const line of watchFleet(
      new MusterClient(socket),
      { kinds: ["deployment", "node"] },
      { signal: end.signal },
    )) {
      state.apply(line);
      if ("synced" in line) break;
    }
  };
  await process.settle(read().finally(() => end.abort()));
  return findingsOf(state, world.clock.wallMs(), () => 0).get("default/web");
}

function warnedMachines({ world }: Fleet): readonly string[] {
  const nodes = agentOf(world.node(1)).fleet.nodes();
  return nodes.flatMap(({ name, warnings = [] }) =>
    warnings.some(({ kind }) => kind === "discarded-change") ? name : [],
  );
}

async function restartAll({ world }: Fleet): Promise<void> {
  for (const node of world.nodes) world.powerOff(node);
  for (const node of world.nodes) await world.startAgent(node);
  await world.run(30_000);
}

test("a conflict outlasts restarts, a recovery and a program's requests, until a user keeps the spec", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await scaleBothSides(fleet);
    const expected = [
      "conflict: the deployment was also changed to 4 replicas of web on other machines, and that change was discarded / muster scale web -n default 4; or apply the current spec again to keep it",
    ];
    expect(await shown(fleet)).toEqual(expected);
    const view = defined(await fleet.view(), "a view");
    expect(formatStatus(view, problemsOf(view, { nowMs: world.clock.wallMs() }))).toContain(
      "; muster scale web -n default 4; or",
    );
    expect(warnedMachines(fleet)).toEqual([]);

    for (const node of world.nodes) world.powerOff(node);
    for (const node of world.nodes) await world.startAgent(node);
    await world.run(15_000);
    const { deployments } = agentOf(world.node(1));
    await accepted(fleet, deployments.scale(key, 1, { requestId: "p1", by: gitops }));
    await accepted(fleet, deployments.declare(spec, { requestId: "p2", by: gitops, createOnly: false }));
    await world.run(2_000);
    for (const node of world.nodes.slice(1)) world.powerOff(node);
    await world.run(20_000);
    expect(await shown(fleet)).toEqual(expected);

    await fleet.write("declare");
    expect(await shown(fleet)).toEqual([]);
    for (const node of world.nodes.slice(1)) await world.startAgent(node);
    await fleet.settled();
    expect(await shown(fleet)).toEqual([]);
  });
});

test("ps and notifications show a conflict until the user applies the unchanged manifest", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    const muster = async (words: string, node = world.node(1)): Promise<string> => {
      const { code, out, errors } = await musterIn({ world, agent: agentOf(node) }, words);
      expect(code === 0 ? "" : errors).toBe("");
      return out;
    };
    using directory = mkdtempDisposableSync(join(tmpdir(), "muster-conflict-"));
    const applying = (release: string): string => {
      const path = join(directory.path, "web.yaml");
      writeFileSync(
        path,
        JSON.stringify({ name: "web", image: "web", replicas: 3, env: { RELEASE: release } }),
      );
      return `apply -f ${path}`;
    };
    await muster(applying("first"));
    await duringPartition(fleet, async (majority, minority) => {
      await muster(`${applying("hunter2")} --lost-are-off`, minority);
      await muster(applying("kept"), majority);
    });
    const table = await muster("ps");
    expect(table).toContain("conflict");
    const json = await muster("ps --json");
    expect(JSON.parse(json)).toMatchObject([
      { troubles: [{ id: "conflict", helps: [{ kind: "undo" }, {}] }] },
    ]);
    expect(json).not.toContain("hunter2");
    expect(await notified(fleet)).toMatchObject({
      state: "unwell",
      headline: expect.stringContaining("conflict"),
    });
    expect(await muster(applying("kept"))).toContain("unchanged");
    expect(await muster("ps")).not.toContain("conflict");
    await world.run(30_000);
    expect(await notified(fleet)).toMatchObject({ state: "well" });
  });
});

test("a new version from GitOps ends a conflict", async () => {
  await inFleet(3, async (fleet) => {
    await scaleBothSides(fleet);
    const next = { ...spec, template: singleContainer({ image: "web", env: { COMMIT: "2" } }) };
    const options = { requestId: "commit", by: gitops, createOnly: false };
    await accepted(fleet, agentOf(fleet.world.node(1)).deployments.declare(next, options));
    expect(await shown(fleet)).toEqual([]);
  });
});

test("a pause on the losing side is a conflict, unless both sides know of it", async () => {
  await inFleet(3, async (fleet) => {
    const steer = (node: SimulatedNode, kind: "pause" | "resume", requestId: string) =>
      accepted(fleet, agentOf(node).deployments.steer(key, { kind }, { requestId }));
    await fleet.write("declare");
    await steer(fleet.world.node(1), "pause", "shared");
    await duringPartition(fleet, (majority) => steer(majority, "resume", "resume"));
    expect(await shown(fleet)).toEqual([]);
    await duringPartition(fleet, (_majority, minority) => steer(minority, "pause", "lost"));
    expect(await shown(fleet)).toEqual([expect.stringContaining("told to pause its updates")]);
  });
});

test("an update that waits for a dependency on the losing side is a conflict", async () => {
  await inFleet(3, async (fleet) => {
    await fleet.write("declare");
    const template = singleContainer({ image: "web", env: { RELEASE: "2" } });
    const update = { ...spec, replicas: 5, template, after: { "default/db": "ready" } } as const;
    const afterVersions = { "default/db": { templateHash: "0".repeat(64), epoch: 1, index: 9 } };
    const options = { requestId: "held", createOnly: false, afterVersions };
    await duringPartition(fleet, (_majority, minority) =>
      accepted(fleet, agentOf(minority).deployments.declare(update, options)),
    );
    expect(await shown(fleet)).toEqual([expect.stringContaining("changed to 5 replicas")]);
  });
});

test.each([
  [5, [expect.stringContaining("changed to 5 replicas")]],
  [2, []],
])(
  "two held updates with the same template are a conflict only if they differ: %d",
  async (lost, expected) => {
    await inFleet(3, async (fleet) => {
      await fleet.write("declare");
      const template = singleContainer({ image: "web", env: { RELEASE: "2" } });
      const afterVersions = { "default/db": { templateHash: "0".repeat(64), epoch: 1, index: 9 } };
      const hold = (node: SimulatedNode, replicas: number): Promise<void> => {
        const update = { ...spec, replicas, template, after: { "default/db": "ready" } } as const;
        const options = { requestId: node.name, createOnly: false, afterVersions };
        return accepted(fleet, agentOf(node).deployments.declare(update, options));
      };
      await duringPartition(fleet, async (majority, minority) => {
        await hold(minority, lost);
        await hold(majority, 2);
      });
      expect(await shown(fleet)).toEqual(expected);
    });
  },
);

test("a change that loses to a deletion and a new creation is a conflict of the new deployment", async () => {
  await inFleet(3, async (fleet) => {
    await fleet.write("declare");
    await duringPartition(fleet, async (majority, minority) => {
      await fleet.write(2, majority);
      await fleet.write("delete", minority);
      await fleet.world.run(5_000);
      await fleet.write("declare", minority);
    });
    expect((await fleet.settled()).spec.replicas).toBe(3);
    expect(await shown(fleet)).toEqual([expect.stringContaining("changed to 2 replicas")]);
  });
});

test("a machine that has only missed the deletion and a new creation of a recovered deployment reports nothing", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await world.run(15_000);
    for (const node of world.nodes.slice(1)) world.powerOff(node);
    await world.run(20_000);
    for (const node of world.nodes.slice(1)) await world.startAgent(node);
    await fleet.settled();
    await fleet.write(2);
    await world.run(2_000);
    world.powerOff(world.node(3));
    await fleet.write("delete");
    await world.run(15_000);
    await fleet.write("declare");
    await world.startAgent(world.node(3));
    await fleet.settled();
    expect([await shown(fleet), warnedMachines(fleet)]).toEqual([[], []]);
  });
});

test("a change that loses to a deletion is a warning of its machine, until an operator dismisses it", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await duringPartition(fleet, async (majority, minority) => {
      await fleet.write(4, minority);
      await fleet.write("delete", majority);
    });
    await restartAll(fleet);
    expect(warnedMachines(fleet)).toEqual([world.node(3).name]);
    const muster = (words: string) => musterIn({ world, agent: agentOf(world.node(1)) }, words);
    expect((await muster("nodes")).errors).toContain("muster nodes --dismiss-conflict default/web");

    for (const namespace of ["default", "other"]) {
      using process = new InProcess([world]);
      const caller = { name: "eve", role: "editor", namespaces: [namespace] } as const;
      const client = new MusterClient(process.listen(agentOf(world.node(3)), caller, () => true));
      const seen = await process.settle(Promise.all([client.listNodes({}), client.status()]));
      const warning = {
        kind: "discarded-change",
        ...(namespace === "default" && { subject: "default/web" }),
      };
      expect([seen[0].nodes.flatMap(({ warnings = [] }) => warnings), seen[1].warnings]).toEqual([
        [warning],
        [warning],
      ]);
      const refusal = await process.settle(
        client.dismissConflict("default/web").catch((error: unknown) => error),
      );
      expect(refusal).toMatchObject({ problem: { code: "forbidden" } });
    }
    const metrics = await world.settle(agentOf(world.node(3)).fleet.metrics(), 5_000);
    expect(metrics?.find(({ name }) => name === "muster_machine_warning")?.samples).toEqual([
      { labels: { kind: "discarded-change", subject: "" }, value: 1 },
    ]);

    expect((await muster("nodes --dismiss-conflict default/other")).errors).toContain("no reachable machine");
    expect((await muster("nodes --dismiss-conflict default/web")).code).toBe(0);
    await restartAll(fleet);
    expect(warnedMachines(fleet)).toEqual([]);
  });
});

test("a change that loses to two deletions and creations is a conflict of the last deployment", async () => {
  await inFleet(3, async (fleet) => {
    await fleet.write("declare");
    await duringPartition(fleet, async (majority, minority) => {
      await fleet.write(2, majority);
      for (const change of ["delete", "declare", "delete", "declare"] as const) {
        await fleet.write(change, minority);
        await fleet.world.run(5_000);
      }
    });
    expect(await shown(fleet)).toEqual([expect.stringContaining("changed to 2 replicas")]);
  });
});

test("a held update that loses to a deletion is a warning of its machine", async () => {
  await inFleet(3, async (fleet) => {
    await fleet.write("declare");
    const template = singleContainer({ image: "web", env: { RELEASE: "2" } });
    const update = { ...spec, template, after: { "default/db": "ready" } } as const;
    const afterVersions = { "default/db": { templateHash: "0".repeat(64), epoch: 1, index: 9 } };
    const options = { requestId: "held", createOnly: false, afterVersions };
    await duringPartition(fleet, async (majority, minority) => {
      await accepted(fleet, agentOf(minority).deployments.declare(update, options));
      await fleet.write("delete", majority);
    });
    expect(warnedMachines(fleet)).toEqual([fleet.world.node(3).name]);
  });
});

test.each(["during", "before"])(
  "a pause %s a partition is a warning of its machine only if the deletion has missed it",
  async (when) => {
    await inFleet(3, async (fleet) => {
      const pause = (node: SimulatedNode) =>
        accepted(fleet, agentOf(node).deployments.steer(key, { kind: "pause" }, { requestId: "pause" }));
      await fleet.write("declare");
      if (when === "before") await pause(fleet.world.node(1));
      await duringPartition(fleet, async (majority, minority) => {
        if (when === "during") await pause(minority);
        await fleet.write("delete", majority);
      });
      expect(warnedMachines(fleet)).toEqual(when === "during" ? [fleet.world.node(3).name] : []);
    });
  },
);

test("a report that no leader takes is a warning, and is sent again after a restart", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    const steer = (node: SimulatedNode) =>
      accepted(fleet, agentOf(node).deployments.steer(key, { kind: "pause" }, { requestId: "lost" }));
    await duringPartition(fleet, async (_majority, minority) => {
      await steer(minority);
      const { peers } = agentOf(minority);
      const call = peers.call.bind(peers);
      peers.call = (node, method, request, ...rest) =>
        JSON.stringify(request).includes('"requestId":"discarded/')
          ? Promise.reject(new Error("refused"))
          : call(node, method, request, ...rest);
    });
    await world.run(15_000);
    expect([await shown(fleet), warnedMachines(fleet)]).toEqual([[], [world.node(3).name]]);
    await restartAll(fleet);
    expect([await shown(fleet), warnedMachines(fleet)]).toEqual([
      [expect.stringContaining("told to pause")],
      [],
    ]);
  });
});

test("a conflict of a document is a warning of its voters", async () => {
  await inFleet(3, async (fleet) => {
    const put = (node: SimulatedNode, content: string) =>
      accepted(fleet, agentOf(node).documents.put({ ...key, content }, { requestId: content }));
    await put(fleet.world.node(1), "old");
    await duringPartition(fleet, async (majority, minority) => {
      await put(minority, "lost");
      await put(majority, "kept");
    });
    expect(warnedMachines(fleet)).toContain(fleet.world.node(1).name);
    const dismissal = agentOf(fleet.world.node(2)).fleet.dismissConflict("default/web");
    expect(await fleet.world.settle(dismissal, 10_000)).toBe(true);
    await restartAll(fleet);
    expect(warnedMachines(fleet)).toEqual([]);
  });
});

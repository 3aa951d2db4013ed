/** A freeze for a snapshot stops all writes, and ends whatever happens to the agent (B2). */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ProcessGuard } from "../../src/adapters/runtimes/guard/process-guard.ts";
import {
  cgroupProcesses,
  killCgroup,
  readCgroupTree,
} from "../../src/adapters/runtimes/monitored/cgroups/cgroups.ts";
import { createCgroup } from "../../src/adapters/runtimes/monitored/cgroups/create-cgroup.ts";
import { isFrozen } from "../../src/adapters/runtimes/monitored/cgroups/freezer.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { isLong } from "../rounds.ts";
import { waitFor } from "../wait-for.ts";
import { canRun, containerPrograms } from "./machine-needs.ts";
import { musterCommand } from "./muster-command.ts";
import { makeOciRig, silentLogger, type OciRig } from "./oci-rig.ts";

/** Longer than any wait. */
const longMs = 3_600_000;
const writer = (file: string) => [
  "/bin/sh",
  "-c",
  `while :; do echo >>/data/${file}; busybox usleep 10000; done`,
];

// On a hybrid machine, crun's containers use the v1 freezer, in which even SIGKILL waits for the thaw.
for (const program of isLong ? ["crun", "runc", "runsc"] : ["crun"])
  describe.if(canRun(`a timed freeze under ${program}`, [...containerPrograms, program]))(
    `a timed freeze under ${program}`,
    () => {
      let rig: OciRig;
      let runtime: ContainerRuntime;
      const tree = readCgroupTree();
      const groupOf = (name: string): string => `${rig.options.cgroupParent}/${name}`;
      const sizeOf = (file: string): number =>
        statSync(join(rig.directory, "data", file), { throwIfNoEntry: false })?.size ?? 0;
      const untilWritten = async (file: string): Promise<void> => {
        const before = sizeOf(file);
        await waitFor(`${file} grows`, () => sizeOf(file) > before + 3);
      };
      const run = async (id: string): Promise<void> => {
        const mounts = [
          { kind: "bind", source: join(rig.directory, "data"), target: "/data", readOnly: false },
        ] as const;
        await runtime.create({ ...rig.spec(id, writer(id)), mounts });
        await runtime.start(id);
        await untilWritten(id);
      };
      const freeze = () => runtime.freezeFor("one-0", longMs, new AbortController().signal);
      /** Returns an agent in the cgroup `agent` that has frozen the container, and then received SIGSTOP. */
      const stoppedAgent = async (limitMs: number) => {
        const script = join(import.meta.dir, "freezing-agent.ts");
        const agent = Bun.spawn([process.execPath, script, JSON.stringify(rig.options), String(limitMs)]);
        for (const path of createCgroup(tree, groupOf("agent"), { cpuMillis: 0, memoryBytes: 0, pids: 0 }))
          writeFileSync(path, String(agent.pid));
        await waitFor("the agent stops", () =>
          /^State:\s+T/m.test(readFileSync(`/proc/${agent.pid}/status`, "utf8")),
        );
        return agent;
      };

      beforeEach(async () => {
        rig = makeOciRig({ runtimePaths: [program] });
        runtime = rig.open();
        mkdirSync(join(rig.directory, "data"));
        await run("one-0");
      });
      afterEach(async () => {
        killCgroup(tree, groupOf("agent"));
        await runtime.close();
        await rig.dispose();
      });

      test("neither the container nor an exec session writes until the end, which leaves no watchdog", async () => {
        await run("other");
        const session = await runtime.exec("one-0", { args: writer("session"), env: [] });
        await untilWritten("session");
        const frozen = await freeze();
        const before = ["one-0", "session"].map(sizeOf);
        await untilWritten("other");
        expect(["one-0", "session"].map(sizeOf)).toEqual(before);
        expect(await frozen.end()).toBe(true);
        await untilWritten("session");
        session.kill();
        await waitFor("the watchdog exits", () => cgroupProcesses(tree, groupOf("thaw_one-0")).length === 0);
      });

      test("the container thaws at once when the agent's whole cgroup is killed", async () => {
        await stoppedAgent(longMs);
        expect(isFrozen(tree, groupOf("one-0"))).toBe(true);
        killCgroup(tree, groupOf("agent"));
        await untilWritten("one-0");
        await waitFor("the watchdog exits", () => cgroupProcesses(tree, groupOf("thaw_one-0")).length === 0);
      });

      test("the deadline thaws while the agent hangs, and the agent then reports a broken freeze", async () => {
        const agent = await stoppedAgent(isLong ? 3_000 : 1_000);
        await waitFor("the deadline thaws", () => !isFrozen(tree, groupOf("one-0")));
        await untilWritten("one-0");
        agent.kill("SIGCONT");
        expect(await agent.stdout.text()).toBe("false\n");
      });

      test("the next agent thaws if the watchdog was killed too", async () => {
        const agent = await stoppedAgent(longMs);
        for (const name of ["thaw_one-0", "agent"]) killCgroup(tree, groupOf(name));
        await agent.exited;
        expect(isFrozen(tree, groupOf("one-0"))).toBe(true);
        await runtime.close();
        runtime = rig.open();
        await runtime.list();
        await untilWritten("one-0");
      });

      test("the guard kills a frozen container when its lease expires", async () => {
        const frozen = await freeze();
        const guard = new ProcessGuard(
          { log: silentLogger },
          {
            pathPrefix: join(rig.directory, "run."),
            command: [...musterCommand, "internal-guard"],
            cgroupParent: rig.options.cgroupParent,
          },
        );
        await guard.hold("one", guard.now());
        await guard.close();
        await waitFor("the container dies", () => cgroupProcesses(tree, groupOf("one-0")).length === 0);
        await waitFor("the guard thaws", () => !isFrozen(tree, groupOf("one-0")));
        expect(await frozen.end()).toBe(false);
      });
    },
  );

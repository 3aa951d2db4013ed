import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "bun:test";
import { ProcessGuard } from "../../src/adapters/runtimes/guard/process-guard.ts";
import { pidExists } from "../../src/linux/processes.ts";
import { canRun } from "../integration/machine-needs.ts";
import { silentLogger } from "../integration/oci-rig.ts";
import { makeProcessRig, processPrograms } from "../integration/process-rig.ts";
import { waitFor } from "../wait-for.ts";
import { musterCommand } from "../integration/muster-command.ts";
import { shellArgs } from "./container-runtime-suite.ts";
import { guardedSpec, runGuardSuite } from "./guard-suite.ts";

/** Returns the PID of the guard that replaces `first`. The PID file is empty while a guard writes it, which reads as 0. */
const untilNewGuard = (pid: () => number, first: number): Promise<number> =>
  waitFor("a new guard runs", () => [pid()].find((one) => one !== first && one !== 0));

async function setup() {
  const rig = makeProcessRig();
  const pathPrefix = join(rig.directory, "run.");
  const { cgroupParent } = rig.options;
  const command = [...musterCommand, "internal-guard"];
  const opened: ProcessGuard[] = [];
  const closeAll = async (): Promise<void> => {
    for (const one of opened) await one.close();
  };
  const open = (): ProcessGuard => {
    const guard = new ProcessGuard({ log: silentLogger }, { pathPrefix, command, cgroupParent });
    opened.push(guard);
    return guard;
  };
  const runtime = rig.open();
  return {
    ...{ guard: open(), runtime, args: shellArgs({ kind: "ignore-term" }), layers: [] },
    /** Returns the PID of the guard process. */
    pid: () => Number(readFileSync(`${pathPrefix}guard`, "utf8")),
    pathPrefix,
    reopen: async () => {
      await closeAll();
      return open();
    },
    dispose: async () => {
      await closeAll();
      await runtime.close();
      // The guard exits when its file is removed.
      await rig.dispose();
    },
  };
}

if (canRun("guard contract: process", processPrograms)) {
  runGuardSuite("process", setup);

  test("the guard kills a container at the expiry, although the kernel refused its stop signal", async () => {
    const { guard, runtime, args, layers, dispose } = await setup();
    const id = "web-0-a-0-0";
    try {
      await runtime.create(guardedSpec({ args, layers }, id));
      await runtime.start(id);
      // An image's STOPSIGNAL can be any number.
      guard.setStopSignal(id, 99);
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      await guard.hold("web-0-a", guard.now() + 2_000, guard.now());
      await guard.close();
      const ended = await waitFor("the container has exited", async () =>
        (await runtime.list()).find(({ phase }) => phase !== "running"),
      );
      expect(ended.exitCode).toBe(137);
    } finally {
      await dispose();
    }
  });

  test("the guard exits once all leases have long expired, even if they were not released", async () => {
    const { guard, pid, dispose } = await setup();
    try {
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      const first = pid();
      await guard.hold("web-0-a", guard.now() - 60_000);
      await waitFor("the guard has exited", async () => (pidExists(first) ? undefined : true));
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      const next = await untilNewGuard(pid, first);
      expect(pidExists(next)).toBe(true);
    } finally {
      await dispose();
    }
  });

  test("if the lease file cannot be written, hold rejects and release does not throw", async () => {
    const { guard, pathPrefix, dispose } = await setup();
    try {
      mkdirSync(`${pathPrefix}leases.new`);
      await expect(guard.hold("web-0-a", guard.now() + 10_000)).rejects.toThrow("EISDIR");
      expect(() => guard.release("web-0-a")).not.toThrow();
    } finally {
      await dispose();
    }
  });

  test("a new guard starts when the current one is killed", async () => {
    const { guard, pid, dispose } = await setup();
    try {
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      const first = pid();
      process.kill(first, "SIGKILL");
      const next = await untilNewGuard(pid, first);
      expect(readFileSync(`/proc/${next}/comm`, "utf8")).toBe("muster-guard\n");
    } finally {
      await dispose();
    }
  });
}

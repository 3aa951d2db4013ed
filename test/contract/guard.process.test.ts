import { readFileSync } from "node:fs";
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
import { runGuardSuite } from "./guard-suite.ts";

async function setup() {
  const rig = makeProcessRig();
  const directory = join(rig.directory, "leases");
  const { cgroupParent } = rig.options;
  const command = [...musterCommand, "internal-guard"];
  const opened: ProcessGuard[] = [];
  const closeAll = async (): Promise<void> => {
    for (const one of opened) await one.close();
  };
  const open = (): ProcessGuard => {
    const guard = new ProcessGuard({ log: silentLogger }, { directory, command, cgroupParent });
    opened.push(guard);
    return guard;
  };
  const runtime = rig.open();
  return {
    ...{ guard: open(), runtime, args: shellArgs({ kind: "ignore-term" }), layers: [] },
    /** Returns the PID of the guard process. */
    pid: () => Number(readFileSync(join(directory, "guard"), "utf8")),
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

  test("the guard exits once all leases have long expired, even if they were not released", async () => {
    const { guard, pid, dispose } = await setup();
    try {
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      const first = pid();
      await guard.hold("web-0-a", guard.now() - 60_000);
      await waitFor("the guard has exited", async () => (pidExists(first) ? undefined : true));
      await guard.hold("web-0-a", guard.now() + 3_600_000);
      const next = await waitFor("a new guard runs", async () => (pid() === first ? undefined : pid()));
      expect(pidExists(next)).toBe(true);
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
      const next = await waitFor("a new guard runs", async () => (pid() === first ? undefined : pid()));
      expect(readFileSync(`/proc/${next}/comm`, "utf8")).toBe("muster-guard\n");
    } finally {
      await dispose();
    }
  });
}

/** Contract tests for the runtime operations behind scale to zero: freezing, and starting long after `create`. */
import { afterEach, beforeEach, describe, expect } from "bun:test";
import { constants } from "node:os";
import type { ContainerRuntime, ContainerSpec, ContainerStatus } from "../../src/ports/container-runtime.ts";
import { waitFor } from "../wait-for.ts";
import type { RuntimeHarness } from "./container-runtime-suite.ts";
import { rejection } from "./runtime-rejection.ts";
import { runtimeTest } from "./runtime-test.ts";
import { hasOperation, supports, type RuntimeKind } from "../../src/model/runtimes/runtime-table.ts";

const { SIGKILL, SIGTERM } = constants.signals;

export function runContainerSleepSuite(
  name: string,
  setup: () => Promise<RuntimeHarness>,
  /** The row of the table of runtimes that decides which tests apply. */
  kind: RuntimeKind = "runc",
): void {
  const test = runtimeTest(name);
  describe(`container sleep contract: ${name}`, () => {
    let harness: RuntimeHarness;
    let runtime: ContainerRuntime;

    /** Returns the spec of a container that prints its ID and keeps running. */
    const spec = (id: string): ContainerSpec => ({
      id,
      labels: {},
      layers: harness.layers,
      args: harness.argsOf({ kind: "print", lines: [id], errors: [] }),
      env: ["PATH=/bin:/usr/bin"],
      workingDirectory: "/",
      user: "",
      hostname: "suite",
      sandbox: "replica",
      cpuMillis: 0,
      memoryBytes: 0,
    });
    const logOf = (id: string): Promise<string[]> =>
      Array.fromAsync(
        runtime.logs(id, { follow: false, signal: new AbortController().signal }),
        ({ text }) => text,
      );
    const start = async (id: string): Promise<void> => {
      await runtime.start(id);
      await waitFor(`${id} prints its ID`, async () => (await logOf(id)).includes(id));
    };
    const phases = async (): Promise<string[]> => (await runtime.list()).map(({ phase }) => phase);
    const untilExited = (id: string): Promise<ContainerStatus> =>
      waitFor(`${id} exits`, async () =>
        (await runtime.list()).find((one) => one.id === id && one.phase === "exited"),
      );
    const expectThawed = async (): Promise<void> => {
      if (!hasOperation(kind, "exec")) return;
      const session = await runtime.exec("a-0", { args: harness.argsOf({ kind: "exit", code: 7 }), env: [] });
      await Array.fromAsync(session.output);
      expect(await session.exitCode).toBe(7);
    };
    const expectFrozen = async (): Promise<void> => {
      if (!hasOperation(kind, "exec")) return;
      expect((await rejection(expectThawed())).info.code).toBe("not-running");
    };

    beforeEach(async () => {
      harness = await setup();
      runtime = harness.runtime;
      await runtime.create(spec("a-0"));
      await start("a-0");
    });
    afterEach(async () => {
      await runtime.close();
      // The next test reuses the IDs, which gVisor requires to be unique on the machine.
      await harness.dispose();
    });

    test("a frozen container stays frozen and running across an agent restart, until the thaw", async () => {
      await runtime.freeze("a-0");
      await runtime.freeze("a-0");
      await runtime.reclaim("a-0");
      runtime = await harness.reopen();
      await expectFrozen();
      expect(await phases()).toEqual(["running"]);
      expect(await runtime.usage()).toMatchObject([{ id: "a-0", cpuMicros: await runtime.cpuMicros("a-0") }]);
      expect(await logOf("a-0")).toEqual(["a-0"]);
      await runtime.thaw("a-0");
      await runtime.thaw("a-0");
      await expectThawed();
    });

    test("a thaw ends a freeze or a reclaim that is in progress", async () => {
      await Promise.all([runtime.freeze("a-0"), runtime.thaw("a-0")]);
      await expectThawed();
      await runtime.freeze("a-0");
      await Promise.all([runtime.reclaim("a-0"), runtime.reclaim("a-0"), runtime.thaw("a-0")]);
      await expectThawed();
    });

    test.if(supports(kind, "mounts"))(
      "a timed freeze reports an early thaw, and leaves a sleeping container frozen",
      async () => {
        const freeze = () => runtime.freezeFor("a-0", 600_000, new AbortController().signal);
        const whole = await freeze();
        await expectFrozen();
        expect(await whole.end()).toBe(true);
        await expectThawed();
        const broken = await freeze();
        await runtime.thaw("a-0");
        expect(await broken.end()).toBe(false);
        await runtime.freeze("a-0");
        expect(await (await freeze()).end()).toBe(true);
        await expectFrozen();
      },
    );

    test("SIGKILL ends a frozen container", async () => {
      await runtime.freeze("a-0");
      await runtime.signal("a-0", SIGKILL);
      expect((await untilExited("a-0")).exitCode).toBe(128 + SIGKILL);
    });

    test("a signal to a frozen container is delivered at the latest after the thaw", async () => {
      await runtime.freeze("a-0");
      await runtime.signal("a-0", SIGTERM);
      await runtime.thaw("a-0");
      expect((await untilExited("a-0")).exitCode).toBe(
        128 + (supports(kind, "stopSignal") ? SIGTERM : SIGKILL),
      );
    });

    test("a frozen container can be removed during a reclaim", async () => {
      await runtime.freeze("a-0");
      await Promise.all([runtime.reclaim("a-0"), runtime.remove("a-0")]);
      expect(await phases()).toEqual([]);
    });

    test("a container that is exited, created or missing is not frozen", async () => {
      await runtime.signal("a-0", SIGKILL);
      await untilExited("a-0");
      await runtime.create(spec("b-0"));
      for (const id of ["a-0", "b-0", "missing"]) {
        await runtime.reclaim(id);
        await runtime.thaw(id);
      }
      await runtime.freeze("a-0");
      await runtime.freeze("b-0");
      await start("b-0");
      expect((await rejection(runtime.freeze("missing"))).info.code).toBe("no-such-container");
      expect(await runtime.cpuMicros("missing")).toBe(0);
    });

    test("created containers of one sandbox keep the earlier log, and a restarted agent starts them", async () => {
      await runtime.signal("a-0", SIGKILL);
      await untilExited("a-0");
      await Promise.all([runtime.create({ ...spec("a-1"), replaces: "a-0" }), runtime.create(spec("b-0"))]);
      runtime = await harness.reopen();
      expect(await phases()).toEqual(["created", "created"]);
      expect(await logOf("a-1")).toEqual(["a-0"]);
      await Promise.all([start("a-1"), start("b-0")]);
      expect(await logOf("a-1")).toEqual(["a-0", "a-1"]);
    });
  });
}

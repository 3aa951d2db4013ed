/** The contract of `LogArchive`, together with the runtime that fills it. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { systemNamespace } from "../../src/model/permissions/caller.ts";
import type { ContainerRuntime, ContainerSpec, LogReadOptions } from "../../src/ports/container-runtime.ts";
import type { LogArchive } from "../../src/ports/log-archive.ts";
import { waitFor } from "../wait-for.ts";

export interface ArchiveHarness {
  readonly runtime: ContainerRuntime;
  readonly archive: LogArchive;
  /** Returns a container that prints the lines and exits. */
  printing(id: string, lines: readonly string[]): ContainerSpec;
  dispose(): Promise<void>;
}

const labels = {
  "muster.deployment": "shop/web",
  "muster.replica": "2",
  "muster.container": "app",
  "muster.promise": "p1",
};

export function runLogArchiveSuite(name: string, setup: () => ArchiveHarness): void {
  describe(`log archive contract: ${name}`, () => {
    let harness: ArchiveHarness;
    beforeEach(() => {
      harness = setup();
    });
    afterEach(() => harness.dispose());

    const run = async (id: string, lines: readonly string[], more: Partial<ContainerSpec> = {}) => {
      const { runtime } = harness;
      await runtime.create({ ...harness.printing(id, lines), labels, ...more });
      await runtime.start(id);
      await waitFor(`${id} has exited`, async () =>
        (await runtime.list()).find((status) => status.id === id && status.phase === "exited"),
      );
    };
    const read = (id: string, range: Partial<LogReadOptions> = {}) =>
      Array.fromAsync(harness.archive.read(id, { ...range, signal: new AbortController().signal }));

    test("a removed container's log is listed with its owner and times, and can be read in part", async () => {
      await run("a", ["one", "two"]);
      expect(await harness.archive.list()).toEqual([]);
      await harness.runtime.remove("a");
      const [logs, lines] = [await harness.archive.list(), await read("a")];
      const lastMs = lines[1]?.atMs ?? NaN;
      expect(lines).toMatchObject([{ text: "one" }, { text: "two" }]);
      expect(logs).toMatchObject([
        { id: "a", namespace: "shop", name: "web", replica: 2, container: "app", firstMs: lines[0]?.atMs },
      ]);
      expect(logs[0]?.lastMs).toBeGreaterThanOrEqual(lastMs);
      expect(await read("a", { tail: 1 })).toMatchObject([{ text: "two" }]);
      expect(await read("a", { sinceMs: lastMs + 1 })).toEqual([]);
      for (const unknown of ["b", "b/../a"]) expect(await read(unknown)).toEqual([]);
    });

    test("the lines of a restarted container are archived once", async () => {
      const logs = { fileBytes: 65_536, files: 3 };
      await run("a", ["one"], { logs });
      await run("b", ["two"], { logs, replaces: "a" });
      await harness.runtime.remove("b");
      expect(await harness.archive.list()).toMatchObject([{ id: "b" }]);
      expect(await read("b")).toMatchObject([{ text: "one" }, { text: "two" }]);
    });

    test("an empty log and the log of an add-on's hook are not archived", async () => {
      const hook = {
        "muster.deployment": `${systemNamespace}/hook`,
        "muster.one-off": "input",
        "muster.template": "t",
      };
      await run("a", []);
      await run("b", ["an invite"], { labels: { ...labels, ...hook } });
      for (const id of ["a", "b"]) await harness.runtime.remove(id);
      expect(await harness.archive.list()).toEqual([]);
      expect(await read("b")).toEqual([]);
    });
  });
}

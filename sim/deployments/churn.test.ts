/** Deployments, job runs, updates and sessions leave only state that has a limit. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { isLong } from "../../test/rounds.ts";
import { collectionGrowth } from "../checkers/collection-growth.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const rounds = 12;

/** The files with a collection whose limit this test does not reach. */
const limits = {
  "core/cohort/leader/report-batcher.ts": "100 removed promises",
  "core/directory/record-store.ts": "10,000 tombstones of each kind",
  "core/supervisor/promises/promise-table.ts": "4,096 tombstones",
  "core/supervisor/promises/tombstones.ts": "4,096 tombstones",
  "node/containers/usage-rings.ts": "4,000 rings, for an hour",
  "node/promises/reporter.ts": "1,024 leaders",
};

test.if(isLong)(
  "only collections and tables with a known limit grow with the number of operations",
  async () => {
    const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    await world.boot();
    let requests = 0;
    const options = () => ({ requestId: `r${requests++}`, createOnly: false });
    const specOf = (name: string, kind: string, version = 0) => ({
      namespace: "default",
      name,
      replicas: 1,
      template: templateOf(kind, version),
    });
    async function done<T>(request: Promise<Outcome<T, unknown>>): Promise<T> {
      const outcome = await world.settle(request, 10_000);
      if (outcome?.ok !== true) throw new Error(`a request failed: ${JSON.stringify(outcome)}`);
      return outcome.value;
    }
    const { deployments, containers } = defined(world.node(1).agent, "an agent");
    const template = { ...templateOf("job", 0), restart: restartOfJob(jobDefaults) };
    const job = { ...specOf("job", "job"), template, job: jobDefaults };
    await done(deployments.declare(job, options()));

    async function runRound(): Promise<void> {
      const [service, updated] = [specOf(`shop-${requests}`, "shop"), specOf("web", "web", requests)];
      await done(deployments.declare(service, options()));
      await done(deployments.declare(updated, options()));
      await world.run(4_000);
      await done(deployments.steerRun(job, { kind: "begin-run" }, options()));
      (await done(containers.exec(service, {}, { args: ["cat"], env: [] }))).kill();
      await done(deployments.delete(service, options()));
    }
    const rows: (readonly string[])[] = [];
    const growth = await collectionGrowth(async () => {
      for (let round = 0; round < rounds; round++) await runRound();
      await world.run(100_000);
      rows.push(
        world.nodes.flatMap(({ disk }) => [
          ...[...disk.records].flatMap(([table, stored]) => Array.from(stored, () => table)),
          ...Array.from(disk.logs, () => "logs"),
        ]),
      );
    });
    await world.close();

    const files = [...growth].flatMap(([file, added]) =>
      added >= rounds / 2 && /^(core|node|model)\//.test(file) ? file : [],
    );
    expect(files.toSorted()).toEqual(Object.keys(limits));
    const count = (half: number, table: string): number =>
      rows[half]?.filter((one) => one === table).length ?? 0;
    const tables = [...new Set(rows[1])].filter((table) => count(1, table) - count(0, table) >= rounds / 2);
    expect(tables.toSorted()).toEqual(["directory", "promises"]);
    expect(world.failures).toEqual([]);
  },
);

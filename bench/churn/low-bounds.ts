/**
 * The bundler plugin for `dist/muster-low-bounds`. Lowers the bound of each table that a round of
 * `bench/churn.ts` adds to, so that all of them are full after 400 rounds.
 */
import { patchedSource, type Patch } from "../../sim/regressions/patch.ts";

const lower = (file: string, original: string, value: number): Patch => ({
  file,
  original,
  replacement: original.replace(/[\d_]+$/, String(value)),
});

export const lowBounds: readonly Patch[] = [
  lower("core/directory/protocol.ts", "tombstonesMax: 10_000", 200),
  lower("core/supervisor/options.ts", "tombstonesMax: 4_096", 100),
  // The number of deleted cohorts would otherwise follow the machine's speed.
  lower("core/cohort/options.ts", "lingerMs: 60_000", 10_000),
  lower("core/cohort/state.ts", "historyMax = 1_000", 100),
  lower("core/cohort/state.ts", "requestsMax = 256", 32),
  lower("node/log-options.ts", "entriesPerSnapshot: 1_000", 100),
  lower("node/log-options.ts", "tailEntries: 256", 32),
  lower("node/promises/reporter.ts", "leadersMax = 1_024", 100),
  lower("node/containers/usage-rings.ts", "ringsMax = 4_000", 20),
  lower("adapters/runtimes/log-archive/file-log-archive.ts", "filesMax: 4_096", 100),
  lower("adapters/fabrics/host/services/service-addresses.ts", "unusedKept = 1_000", 100),
];

export const plugin: Bun.BunPlugin = {
  name: "low-bounds",
  setup(build) {
    for (const file of new Set(lowBounds.map((patch) => patch.file)))
      build.onLoad({ filter: new RegExp(`/src/${file}$`) }, async () => ({
        contents: await patchedSource(file, lowBounds),
        loader: "ts",
      }));
  },
};

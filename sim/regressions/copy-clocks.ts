/** No wall clock reading decides between the copies of a replicated volume. */
import type { Regression } from "./regression.ts";

const testFile = "./sim/storage/copy-clocks.test.ts";
const localCopies = "node/replication/local-copies.ts";

export const copyClocks: readonly Regression[] = [
  {
    bug: "a clock step revives an abandoned copy",
    patches: [
      {
        file: localCopies,
        original: "? 0 : generationMs;",
        replacement: "? 0 : Math.max(writtenMs, generationMs);",
      },
    ],
    testFile,
    testName: "waits for the later lineage",
  },
  {
    bug: "a new generation does not outrank a copy that a fast clock has dated",
    patches: [
      {
        file: localCopies,
        original: "node !== peers.self || isGone || isCopy !== true",
        replacement: "node === peers.self && isGone",
      },
    ],
    testFile,
    testName: "does not wait for a replaced secondary",
  },
  {
    bug: "a copy's own clock decides whether a third node has later data",
    patches: [
      {
        file: "core/replication/start.ts",
        original: "atMs <= pairAtMs",
        replacement: "atMs <= usable.writtenMs",
      },
    ],
    testFile: "./src/core/replication/start.test.ts",
    testName: "the directory's order decides",
  },
  {
    bug: "volume rm removes the later lineage, which a slow clock has dated",
    patches: [
      {
        file: "node/requests/volumes/node-copies.ts",
        original: "order < 0",
        replacement: "other.usedAtMs < metadata.writtenMs",
      },
    ],
    testFile,
    testName: "volume rm keeps the last copy",
  },
  {
    bug: "volume forget continues from the lineage with the fastest clock",
    patches: [
      {
        file: "model/storage/found-copies.ts",
        original: "compareLineages(own, a, b)",
        replacement: "b.writtenMs - a.writtenMs",
      },
    ],
    testFile,
    testName: "volume forget continues from the later lineage",
  },
  {
    bug: "a recovery chooses the lineage with the fastest clock",
    patches: [
      {
        file: "node/bootstrap/recover-volumes.ts",
        original: "found.value, places,",
        replacement: "found.value, places: [],",
      },
    ],
    testFile,
    testName: "a recovery continues from the later lineage",
  },
  {
    bug: "the leaders' clocks order the outdated copies",
    patches: [
      {
        file: "node/requests/volumes/lost-copies.ts",
        original: "outdated.indexOf(node) < outdated.indexOf(than.node)",
        replacement: "(sinceOf(node) ?? 0) > (sinceOf(than.node) ?? 0)",
      },
    ],
    testFile,
    testName: "the copy that was outdated last",
  },
  {
    bug: "an outdated secondary is listed before a later outdated copy",
    patches: [
      {
        file: "node/cohorts/views/copies-views.ts",
        original: " || former.includes(secondary)",
        replacement: "",
      },
    ],
    testFile,
    testName: "the copy that was outdated last",
  },
  {
    bug: "a clock that is set back reorders the old copies",
    patches: [{ file: localCopies, original: ", ...earlier)", replacement: ")" }],
    testFile,
    testName: "old copies keep their order",
  },
];

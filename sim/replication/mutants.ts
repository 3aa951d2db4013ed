/** Changes to the source that each break one invariant of docs/internals/protocols/replication.md. */
import { assert } from "../../src/model/assert.ts";
import type { FaultName } from "./faults.ts";

export interface SourceChange {
  /** A path below `src/`, and a text that must occur in that file. */
  readonly file: string;
  readonly original: string;
  readonly replacement: string;
}

export interface Mutant extends SourceChange {
  /** The faults that expose the mutant in most storms. */
  readonly faults: readonly FaultName[];
  readonly lateCalls?: number;
}

export const mutants: Readonly<Record<string, Mutant>> = {
  "V1: the primary unlinks before the log has the next generation": {
    file: "core/replication/primary.ts",
    original: "this.#kept !== undefined) this.#goAlone();",
    replacement: "this.#kept !== undefined) this.#unlink();",
    faults: ["isolation"],
  },
  "V2: the log applies a request from an earlier generation": {
    file: "core/cohort/storage/apply-copies.ts",
    original: "!isSameGeneration(request.basis, record.generation)",
    replacement: "false",
    faults: ["link reset", "daemon kill", "silent link"],
    lateCalls: 1,
  },
  "V3: a new primary keeps the old primary's server": {
    file: "node/replication/local-copies.ts",
    original: "this.#ports.disks.stopServing(id)",
    replacement: "Promise.resolve()",
    faults: ["unenforced lease"],
  },
  "V4: a link connects again after the secondary's restart": {
    file: "adapters/replicated-disks/memory-link.ts",
    original: `state === "vanished"`,
    replacement: "false",
    faults: ["power cut"],
  },
  "V5: a resync does not mark the copy as inconsistent": {
    file: "node/replication/secondary.ts",
    original: `state: "inconsistent"`,
    replacement: `state: "consistent"`,
    faults: ["power cut", "silent link"],
  },
  "V6: a resync starts from a checkpoint that the copy has not reached": {
    file: "core/replication/secondary.ts",
    original: "checkpointOf(copy);",
    replacement: "checkpoints[0];",
    faults: ["power cut"],
  },
};

/** Changes the module when this process loads it. */
export function mutate({ file, original, replacement }: SourceChange): void {
  Bun.plugin({
    name: "mutant",
    setup(build) {
      build.onLoad({ filter: new RegExp(`/src/${file}$`) }, async ({ path }) => {
        const source = await Bun.file(path).text();
        assert(source.includes(original), `${file} no longer contains ${original}`);
        return { contents: source.replace(original, replacement), loader: "ts" };
      });
    },
  });
}

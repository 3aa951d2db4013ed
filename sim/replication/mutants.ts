/** Changes to the source that each break one invariant of docs/internals/protocols/replication.md. */
import type { Patch } from "../regressions/patch.ts";
import type { FaultName } from "./faults.ts";

export interface Mutant extends Patch {
  /** The faults that expose the mutant in most storms. */
  readonly faults: readonly FaultName[];
  readonly lateCalls?: number;
  readonly isFast?: true;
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
  "F1: a fast failover keeps the old primary's server": {
    file: "node/replication/local-copies.ts",
    original: "this.#ports.disks.stopServing(id)",
    replacement: "Promise.resolve()",
    faults: ["isolation"],
    isFast: true,
  },
  "F3: a fast failover does not need a second current copy": {
    file: "core/cohort/storage/early-break.ts",
    original: "return current.find(",
    replacement: "return record.secondary ?? current.find(",
    faults: ["power cut", "silent link"],
    isFast: true,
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
  "W1: a mount omits flushes although its secondary is not synchronous": {
    file: "adapters/replicated-disks/memory-link.ts",
    original: "if (target.writeThrough === true)",
    replacement: "if (false)",
    faults: ["power cut of both copies", "power cut"],
  },
};

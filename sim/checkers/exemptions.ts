/**
 * The only cases in which a checker accepts a violation, or a workload holds back a fault. Each names a row of
 * docs/reference/guarantees.md, and the words in that row's "voided by" cell that allow it.
 */

export interface Exemption {
  readonly row: string;
  readonly voidedBy: string;
}

const deployments = "Other deployments, and documents";
const volumes = "Replicated volumes";
const restore = "outvoted or isolated restore";
const restoreOfCopy = "A restore while the machine with the latest writes is down";
const permanentLoss = "The permanent loss of every machine that has the change";

export const exemptions = {
  "write lost in a restore": { row: deployments, voidedBy: restore },
  "log forked by a restore": { row: deployments, voidedBy: restore },
  "ended lineage revived by a restore": { row: deployments, voidedBy: restore },
  "cohort lost in a restore": { row: deployments, voidedBy: restore },
  "recovery by hand after a restore": { row: deployments, voidedBy: restore },
  "no rollback without a spare voter": { row: deployments, voidedBy: restore },
  "no fault right after a rollback": { row: deployments, voidedBy: restore },
  "no second restore": { row: deployments, voidedBy: restore },
  "second instance after a restore": { row: "Exclusive deployments", voidedBy: "As for locks" },
  "store rolled back by a restore": { row: "Store values", voidedBy: restore },
  "store unknown to a restored machine": { row: "Store values", voidedBy: restore },
  "watch after a restore": { row: "Watches", voidedBy: restore },
  "event replaced by a recovery": { row: "Watches", voidedBy: "A recovery after the loss of a quorum" },
  "write only on lost machines": { row: deployments, voidedBy: permanentLoss },
  "no loss without a spare voter": { row: deployments, voidedBy: permanentLoss },
  "merge during a further fault": { row: deployments, voidedBy: "a majority that loses its quorum too" },
  "merge without proof of the quorum": { row: deployments, voidedBy: "The exceptions to merges" },
  "no deletion that a machine misses for good": { row: deployments, voidedBy: "away for 9,500 deletions" },
  "no absence of all directory nodes": { row: "Reads", voidedBy: "that a minority accepts" },
  "old replica kept without capacity": { row: "Replicas", voidedBy: "A lack of capacity" },
  "image of a run-once replica": { row: "Replicas", voidedBy: "A replica with `restart: never`" },
  "route of a paused agent": { row: "Routes", voidedBy: "An agent that is paused or down" },
  "run on both sides of a partition": {
    row: "Runs of jobs",
    voidedBy: "a partition that begins at the instant of a start",
  },
  "copy given up by a user": { row: volumes, voidedBy: "A command that abandons a copy" },
  "copy forked by a restore": { row: volumes, voidedBy: restoreOfCopy },
  "damaged copy": { row: volumes, voidedBy: "Silent damage" },
  "damage to the last current copy": { row: volumes, voidedBy: "Silent damage" },
  "no damage to the last current copy": { row: volumes, voidedBy: "Silent damage" },
  "no damage that leaves no evidence": { row: volumes, voidedBy: "Silent damage" },
  "no restore of a plain volume": { row: "Plain volumes", voidedBy: "or its restore" },
} as const satisfies Record<string, Exemption>;

export type ExemptionName = keyof typeof exemptions;

const used = new Set<ExemptionName>();

/** Returns `applies`, and records the use. Call it only for a violation, or for a fault that is held back. */
export function isExempt(name: ExemptionName, applies: boolean): boolean {
  if (applies) used.add(name);
  return applies;
}

/** Returns the exemptions that were used since the last call. */
export function takeUsedExemptions(): readonly ExemptionName[] {
  const names = [...used];
  used.clear();
  return names;
}

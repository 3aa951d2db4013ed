/**
 * This node's labels and taints: the labels from its settings, plus later changes by users, which are stored
 * on disk.
 */
import * as v from "valibot";
import {
  changedLabelsAndTaints,
  joinedChanges,
  labelsAndTaintsBytesMax,
  noChange,
  noOverlayTaint,
  type LabelsAndTaintsChange,
  type LabelsAndTaints,
} from "../../../model/fleet/labels-and-taints.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { labelsAndTaintsChangeSchema } from "../../../wire/membership/messages.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const recordSchema = v.object({ change: labelsAndTaintsChangeSchema });

export interface OwnLabelsPorts extends PersistedRecordPorts {
  /** Called when the labels or taints change. */
  readonly changed: () => void;
}

export class OwnLabels {
  readonly #ports: OwnLabelsPorts;
  readonly #record: PersistedRecord<{ readonly change: LabelsAndTaintsChange }>;
  readonly #settings: LabelsAndTaints["labels"];
  #change = noChange;
  #hasNoOverlay = false;
  #isStarted = false;
  #current: LabelsAndTaints;
  /** Serializes changes, because each builds on the previous one. */
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(ports: OwnLabelsPorts, { labels }: { readonly labels: LabelsAndTaints["labels"] }) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "marks",
      schema: recordSchema,
      subject: "label and taint changes",
    });
    this.#settings = labels;
    this.#current = changedLabelsAndTaints(labels, noChange);
  }

  get current(): LabelsAndTaints {
    if (!this.#hasNoOverlay) return this.#current;
    return { ...this.#current, taints: [...new Set([...this.#current.taints, noOverlayTaint])].toSorted() };
  }

  /** Adds or removes the automatic taint, which is separate from the changes by users. */
  setNoOverlay(isTainted: boolean): void {
    if (isTainted === this.#hasNoOverlay) return;
    this.#hasNoOverlay = isTainted;
    if (!this.#isStarted) return;
    this.#ports.logger.info(`${isTainted ? "added" : "removed"} this node's taint ${noOverlayTaint}`);
    this.#ports.changed();
  }

  async start(): Promise<void> {
    this.#change = (await this.#record.read())?.change ?? noChange;
    this.#current = changedLabelsAndTaints(this.#settings, this.#change);
    this.#isStarted = true;
    const bytes = bytesOf(this.#current);
    if (bytes > labelsAndTaintsBytesMax)
      this.#ports.logger.warn("this node's labels are too large to gossip: the scheduler ignores them", {
        bytes,
        max: labelsAndTaintsBytesMax,
      });
  }

  /** Resolves once the change is on disk. `check` runs after the earlier changes, and throws to drop this one. */
  async change(
    wanted: LabelsAndTaintsChange,
    check: () => Promise<void> | void = () => {},
  ): Promise<Outcome<LabelsAndTaints, Problem>> {
    const changing = this.#lastChange.then(check).then(async () => this.#changeNow(wanted));
    this.#lastChange = changing.catch(() => undefined);
    return changing;
  }

  async #changeNow(wanted: LabelsAndTaintsChange): Promise<Outcome<LabelsAndTaints, Problem>> {
    if (this.#hasNoOverlay && wanted.taints[noOverlayTaint] === false)
      return refused({
        code: "invalid-request",
        message: `the taint ${noOverlayTaint} stays until the node is in the overlay network`,
        ...advise`${{ kind: "look-at-network" }} shows what the node lacks`,
      });
    const change = normalizeChange(this.#settings, joinedChanges(this.#change, wanted));
    const labelsAndTaints = changedLabelsAndTaints(this.#settings, change);
    const bytes = bytesOf(labelsAndTaints);
    if (bytes > labelsAndTaintsBytesMax && bytes > bytesOf(this.#current))
      return refused({
        code: "invalid-request",
        message: `a node's labels and taints are limited to ${labelsAndTaintsBytesMax} bytes, and this change would bring the total to ${bytes} bytes`,
        next: "remove or shorten some labels or taints",
      });
    await this.#record.save({ change });
    this.#change = change;
    this.#current = labelsAndTaints;
    this.#ports.logger.info("labels of this node have changed", { marks: JSON.stringify(labelsAndTaints) });
    this.#ports.changed();
    return ok(this.current);
  }
}

/** Returns the change without removals of labels and taints that do not exist. */
function normalizeChange(
  settings: LabelsAndTaints["labels"],
  { labels, taints }: LabelsAndTaintsChange,
): LabelsAndTaintsChange {
  return {
    labels: Object.fromEntries(
      Object.entries(labels).filter(([name, value]) => value !== null || settings[name] !== undefined),
    ),
    taints: Object.fromEntries(Object.entries(taints).filter(([, isThere]) => isThere)),
  };
}

export function bytesOf(labelsAndTaints: LabelsAndTaints): number {
  return Buffer.byteLength(JSON.stringify(labelsAndTaints));
}

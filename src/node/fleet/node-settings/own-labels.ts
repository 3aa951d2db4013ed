/**
 * This node's labels and taints: the labels from its settings, plus later changes by users, which are stored
 * on disk.
 */
import * as v from "valibot";
import {
  changedMarks,
  joinedChanges,
  marksBytesMax,
  noChange,
  type MarksChange,
  type NodeMarks,
} from "../../../model/fleet/labels-and-taints.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { marksChangeSchema } from "../../../wire/membership/messages.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

const recordSchema = v.object({ change: marksChangeSchema });

export interface OwnLabelsPorts extends PersistedRecordPorts {
  /** Called when the labels or taints change. */
  readonly changed: () => void;
}

export class OwnLabels {
  readonly #ports: OwnLabelsPorts;
  readonly #record: PersistedRecord<{ readonly change: MarksChange }>;
  readonly #settings: NodeMarks["labels"];
  #change = noChange;
  #current: NodeMarks;
  /** Serializes changes, because each builds on the previous one. */
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(ports: OwnLabelsPorts, { labels }: { readonly labels: NodeMarks["labels"] }) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "marks",
      schema: recordSchema,
      subject: "label and taint changes",
    });
    this.#settings = labels;
    this.#current = changedMarks(labels, noChange);
  }

  get current(): NodeMarks {
    return this.#current;
  }

  async start(): Promise<void> {
    this.#change = (await this.#record.read())?.change ?? noChange;
    this.#current = changedMarks(this.#settings, this.#change);
    const bytes = bytesOf(this.#current);
    if (bytes > marksBytesMax)
      this.#ports.logger.warn("this node's labels are too large to gossip: the scheduler ignores them", {
        bytes,
        max: marksBytesMax,
      });
  }

  /** Resolves once the change is on disk. */
  async change(wanted: MarksChange): Promise<Outcome<NodeMarks, Problem>> {
    const changing = this.#lastChange.then(async () => this.#changeNow(wanted));
    this.#lastChange = changing.catch(() => undefined);
    return changing;
  }

  async #changeNow(wanted: MarksChange): Promise<Outcome<NodeMarks, Problem>> {
    const change = normalizeChange(this.#settings, joinedChanges(this.#change, wanted));
    const marks = changedMarks(this.#settings, change);
    const bytes = bytesOf(marks);
    if (bytes > marksBytesMax && bytes > bytesOf(this.#current))
      return refused({
        code: "invalid-request",
        message: `a node's labels and taints are limited to ${marksBytesMax} bytes, and these would take ${bytes}`,
        next: "remove some, or shorten them",
      });
    await this.#record.save({ change });
    this.#change = change;
    this.#current = marks;
    this.#ports.logger.info("labels of this node have changed", { marks: JSON.stringify(marks) });
    this.#ports.changed();
    return ok(marks);
  }
}

/** Returns the change without removals of labels and taints that do not exist. */
function normalizeChange(settings: NodeMarks["labels"], { labels, taints }: MarksChange): MarksChange {
  return {
    labels: Object.fromEntries(
      Object.entries(labels).filter(([name, value]) => value !== null || settings[name] !== undefined),
    ),
    taints: Object.fromEntries(Object.entries(taints).filter(([, isThere]) => isThere)),
  };
}

export function bytesOf(marks: NodeMarks): number {
  return Buffer.byteLength(JSON.stringify(marks));
}

/**
 * The discarded changes that no deployment shows as its conflict. This node stores them, and has the warning
 * `discarded-change`, until a leader has taken them or an operator has dismissed them.
 */
import * as v from "valibot";
import type { CohortAddress } from "../../core/bootstrap/recovery/protocol.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import { objectNameOf } from "../../model/cohort/conflict.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { formatCohortName } from "../../model/storage/store.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";
import { userChangeSchema } from "../../wire/cohort/log-entries.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { Discovery } from "./discovery/discovery.ts";
import type { Peers } from "../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";

export interface Report {
  readonly cohort: CohortAddress;
  readonly change: UserChange;
}

export interface DiscardedChange {
  readonly id: string;
  readonly namespace: string;
  readonly name: string;
  readonly documentName?: string;
  /** The request with which the cohort's leader can record the conflict. */
  readonly report?: Report;
}

/** A `quiet` change raises no warning yet. A `dismissed` one stays, because a replayed log would add it again. */
const states = ["quiet", "shown", "dismissed"] as const;
type Entry = DiscardedChange & { readonly state: (typeof states)[number] };

const [text, optionalText] = [v.string(), v.exactOptional(v.string())];
const cohort = v.object({ deployment: text, group: text, voters: v.array(text) });
const report = v.exactOptional(v.object({ cohort, change: userChangeSchema }));
const names = { id: text, namespace: text, name: text, documentName: optionalText };
const schema = v.array(v.object({ ...names, report, state: v.picklist(states) }));

const entriesMax = 128;
/** An agent with an older protocol version would show the subject to users of other namespaces. */
const subjectSince = 7;

type Ports = PersistedRecordPorts & { readonly peers: Peers; readonly discovery: Discovery };

export class DiscardedList {
  readonly #ports: Ports;
  readonly #record: PersistedRecord<readonly Entry[]>;
  #entries: readonly Entry[] = [];

  constructor(ports: Ports) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, { key: "discarded", schema, subject: "discarded changes" });
    ports.discovery.serve(methods.dismissConflict, ({ isFound }) => isFound);
    ports.peers.handle(methods.dismissConflict, async (_from, { name }) => {
      const found = this.#entries.filter(
        (one) => one.state !== "quiet" && objectNameOf(formatCohortName(one)) === name,
      );
      if (found.length === 0) return { isFound: false };
      this.#entries = [
        ...this.#entries.filter((one) => !found.includes(one)),
        ...found
          .filter((one) => one.report === undefined)
          .map((one) => ({ ...one, state: "dismissed" }) as const),
      ];
      await this.#record.save(this.#entries);
      return { isFound: true };
    });
  }

  async load(): Promise<void> {
    this.#entries = (await this.#record.read()) ?? [];
  }

  close(): void {
    this.#record.close();
  }

  get open(): readonly DiscardedChange[] {
    return this.#entries.filter(({ state }) => state !== "dismissed");
  }

  /** Names only the oldest change, because warnings are gossiped. */
  get warning(): ResourceWarning | undefined {
    const oldest = this.#entries.find(({ state }) => state === "shown");
    const isNamed = oldest !== undefined && this.#ports.discovery.behind(subjectSince).length === 0;
    return oldest && { kind: "discarded-change", ...(isNamed && { subject: formatCohortName(oldest) }) };
  }

  /**
   * Returns false if the change is known. Commits take effect in call order, so the change is on disk before its
   * member is dropped. Muster's own documents, such as a release history, conflict together with their deployments.
   */
  add(change: DiscardedChange): boolean {
    const { id } = change;
    if (change.documentName?.startsWith("muster-") === true || this.#has(id)) return false;
    const all = [...this.#entries, { ...change, state: "quiet" } as const];
    const evicted = all.length > entriesMax && (all.find(({ state }) => state === "dismissed") ?? all[0]);
    this.#set(all.filter((one) => one !== evicted));
    if (change.report === undefined) this.show(id);
    return true;
  }

  show(id: string): void {
    const entry = this.#entries.find((one) => one.id === id && one.state === "quiet");
    if (entry === undefined) return;
    this.#ports.logger.warn("this machine has a warning about a discarded change", {
      logCode: "conflict-warning",
      deployment: deploymentName(entry),
    });
    this.#set(this.#entries.map((one) => (one === entry ? { ...one, state: "shown" } : one)));
  }

  remove(id: string): void {
    this.#set(this.#entries.filter((one) => one.id !== id));
  }

  /** Dismisses the conflicts of `NAMESPACE/NAME` on all reachable nodes. Returns false if none knows of one. */
  async dismiss(name: string): Promise<boolean> {
    const selection = { statuses: ["alive"] } as const;
    const { rows } = await this.#ports.discovery.query(methods.dismissConflict, { name }, selection);
    return rows.some(({ response }) => response.isFound);
  }

  #has(id: string): boolean {
    return this.#entries.some((one) => one.id === id);
  }

  #set(entries: readonly Entry[]): void {
    this.#entries = entries;
    this.#record.saveInBackground(() => (this.#entries.length === 0 ? undefined : this.#entries));
  }
}

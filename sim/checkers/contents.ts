/** Follows the content of each write to a deployment or a document through recoveries and merges. */
import type { CohortState } from "../../src/core/cohort/state.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { hasDynamicReplicaCount } from "../../src/model/deployment/spec-version.ts";
import { deploymentName } from "../../src/model/deployment/spec.ts";
import type { GroupId } from "../../src/model/ids.ts";
import { isDocument } from "../../src/model/storage/document.ts";
import { lostSpec } from "../../src/node/bootstrap/discarded-changes.ts";
import type { LogFields } from "../../src/ports/logger.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import type { LoggedCommand, LogReader } from "./logs.ts";
import { isExempt } from "./exemptions.ts";

/** A text that is equal for two states exactly if users have requested the same in both. */
type Content = string;

export interface AcknowledgedWrite {
  readonly requestId: string;
  readonly what: string;
  readonly sentAt: number;
  /** A word that only this write puts into the field `application` or into a document. */
  readonly marker?: string | undefined;
}

/** A change that a leader has made on top of the content `from`. */
interface Overwrite {
  readonly from: Content;
  readonly to: Content;
  readonly at: number;
}

interface Conflict {
  readonly discarded: Content;
  readonly at: number;
  /** The key of the conflict's event, or only its cause, with which the key ends. */
  readonly event: string;
  /** Set if an agent has logged the conflict: its machine and the object. */
  readonly loggedAs?: string;
}

const readTimeoutMs = 10_000;

/**
 * Checks X6: the content of an acknowledged write is the final one, or a user can see a conflict that discarded
 * it, or the same holds for a later change that was made on top of it. A deletion is final if the deployment
 * that it named no longer exists.
 *
 * A merge that adopts another lineage's spec overwrites nothing by itself. Only that lineage's own log can show
 * that its spec was made on top of the replaced one. No spec version is compared.
 */
export class ContentChecker {
  readonly #world: World;
  readonly #logs: LogReader;
  /** The content after each request. A retried request can be in several logs. */
  readonly #results = new Map<string, Content[]>();
  readonly #overwrites: Overwrite[] = [];
  readonly #conflicts: Conflict[] = [];
  /** The conflict events that a user can see. */
  readonly #visible = new Set<string>();
  /** When each machine last raised its warning for each object. */
  readonly #warnedAt = new Map<string, number>();
  /** For each cohort, the cohort that a user created and from which it was recovered. */
  readonly #origins = new Map<GroupId, GroupId>();

  constructor(world: World, logs: LogReader) {
    this.#world = world;
    this.#logs = logs;
    logs.listen({ begun: (state) => this.#begun(state), logged: (logged) => this.#logged(logged) });
    world.logListeners.push((node, fields) => this.#warned(node, fields));
  }

  /** Reads the deployment's conflicts as `muster events` does. A document has no events. */
  async readEvents(name: string): Promise<void> {
    const agent = this.#world.live[0]?.agent;
    const read = async (): Promise<void> => {
      const query = { follow: false, sinceIndex: 0, signal: new AbortController().signal };
      const events = await agent?.deployments.events({ namespace: "default", name }, query);
      if (events?.ok === true) this.#see(await Array.fromAsync(events.value));
    };
    // Without the events, only the agents' logs can show a conflict.
    await this.#world.settle(
      read().catch(() => {}),
      readTimeoutMs,
    );
  }

  /** Returns a violation unless the write is accounted for. `final` is undefined if the object does not exist. */
  check(write: AcknowledgedWrite, final: CohortState | undefined): string | undefined {
    const { requestId, what, sentAt, marker } = write;
    const results = (this.#results.get(requestId) ?? []).filter(
      (content) => marker === undefined || content.split(" ").includes(marker),
    );
    // A scale or a restart can produce the same content twice, so only changes after the request count.
    const reached = new Set(results);
    for (const content of reached)
      for (const { from, to, at } of this.#overwrites) if (from === content && at >= sentAt) reached.add(to);
    const isFinal = (content: Content): boolean =>
      content.startsWith(deletionPrefix)
        ? final === undefined || content !== this.#deletionOf(final.group)
        : final !== undefined && content === this.#contentOf(final);
    const conflicts = this.#conflicts.filter(({ discarded, at }) => reached.has(discarded) && at >= sentAt);
    const isShown = ({ event, at, loggedAs = "" }: Conflict): boolean =>
      (this.#warnedAt.get(loggedAs) ?? -Infinity) >= at ||
      this.#visible.values().some((key) => key.endsWith(event));
    if (reached.values().some(isFinal) || conflicts.some(isShown)) return undefined;
    if (isExempt("write only on lost machines", this.#logs.isOnlyOnGoneNodes(requestId))) return undefined;
    const end = final === undefined ? "nothing" : `[${this.#contentOf(final)}]`;
    return `X6: ${requestId} (${what}) is lost without a conflict: it led to [${[...reached].at(-1) ?? ""}], but ${end} remains`;
  }

  #begun(state: CohortState): void {
    const ancestor = state.relations?.line.at(-1)?.group;
    if (ancestor !== undefined) this.#origins.set(state.group, this.#originOf(ancestor));
    const content = this.#contentOf(state);
    // A creation on a tombstone is made on top of that deletion.
    const predecessor = ancestor === undefined ? state.series?.at(-1) : undefined;
    if (predecessor !== undefined && predecessor !== state.group)
      this.#overwrite(this.#deletionOf(predecessor), content);
    // A recovery also takes over entries that had not reached a disk yet.
    let previous: Content | undefined;
    for (const id of state.requests.keys()) {
      const isNew = ancestor === undefined || !this.#results.has(id);
      if (isNew) this.#addResult(id, content);
      if (isNew && previous !== undefined) this.#overwrite(previous, content);
      previous = this.#results.get(id)?.at(-1);
    }
  }

  #logged({ command, before, after, events }: LoggedCommand): void {
    const content = this.#contentOf(after);
    const isRequest = "requestId" in command && !before.requests.has(command.requestId);
    if (isRequest && after.requests.get(command.requestId)?.ok === true)
      this.#addResult(command.requestId, content);
    // Users' request IDs have no slash. The other deletions repeat one that a user made in another log.
    const isRepeatedDeletion = command.kind === "delete" && command.requestId.includes("/");
    if (command.kind !== "met" && !isRepeatedDeletion) this.#overwrite(this.#contentOf(before), content);
    if (command.kind !== "met" || command.declared === undefined) return;
    const { declared, from } = command;
    const other = declared.isDeleted ? this.#deletionOf(from.group) : contentOf(declared);
    // A merge can also adopt the other lineage's spec, and discard its own (rule R11).
    const discarded =
      command.prefers === "other" && content !== this.#contentOf(before) ? this.#contentOf(before) : other;
    // The conflict must also be open, so that `muster ps` shows it.
    if (after.status === "active" && (after.conflicts ?? []).length === 0) return;
    for (const event of events.filter(isConflict))
      this.#conflicts.push({ discarded, at: this.#world.clock.now(), event: keyOf(event) });
  }

  /** A conflict of a document, or of a deployment whose history is gone, is a warning of a machine. */
  #warned(node: SimulatedNode, { logCode, deployment, replicas }: LogFields): void {
    const isNamed = ({ spec }: CohortState): boolean => deploymentName(spec) === deployment;
    const applied = (node.agent?.cohorts() ?? []).flatMap(({ state }) => state ?? []).filter(isNamed);
    if (logCode === "discarded-by-conflict") this.#see(applied.flatMap(({ history }) => history));
    const loggedAs = `${node.name} ${String(deployment)}`;
    if (logCode === "conflict-warning") this.#warnedAt.set(loggedAs, this.#world.clock.now());
    if (logCode !== "discarded-by-deletion" && logCode !== "discarded-creation") return;
    // These lines describe the node's own spec.
    for (const state of [...applied, ...this.#logs.statesOn(node).filter(isNamed)])
      if (state.spec.replicas === replicas)
        this.#conflicts.push({
          discarded: contentOf(state),
          at: this.#world.clock.now(),
          event: lostSpec(state.spec, 0).cause,
          loggedAs,
        });
  }

  #see(events: readonly HistoryEvent[]): void {
    for (const event of events.filter(isConflict)) this.#visible.add(keyOf(event));
  }

  #addResult(requestId: string, content: Content): void {
    this.#results.set(requestId, [...(this.#results.get(requestId) ?? []), content]);
  }

  #overwrite(from: Content, to: Content): void {
    if (from !== to) this.#overwrites.push({ from, to, at: this.#world.clock.now() });
  }

  #contentOf(state: CohortState): Content {
    return state.status === "active" ? contentOf(state) : this.#deletionOf(state.group);
  }

  #deletionOf(group: GroupId): Content {
    return `${deletionPrefix}${this.#originOf(group)}`;
  }

  #originOf(group: GroupId): GroupId {
    return this.#origins.get(group) ?? group;
  }
}

const deletionPrefix = "deletion of ";

function contentOf({ spec, templateHash }: Pick<CohortState, "spec" | "templateHash">): Content {
  if (isDocument(spec)) return (spec.template.document ?? "").trimEnd().replaceAll("\n", " ");
  const replicas = hasDynamicReplicaCount(spec) ? Math.min(1, spec.replicas) : spec.replicas;
  return `${spec.name} ${spec.application ?? "-"} ${replicas} ${templateHash.replace(/^(.{8})[^+]*/, "$1")}`;
}

function isConflict({ kind }: HistoryEvent): boolean {
  return kind === "conflict";
}

/** A recovery changes the index of an event. */
function keyOf({ deployment, epoch, atMs, node, cause }: HistoryEvent): string {
  return `${deployment} ${epoch} ${atMs} ${node} ${cause}`;
}

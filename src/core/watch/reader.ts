/**
 * The state of one watch client: the permitted namespaces, the object versions (resume tokens) that the
 * client has, and the next messages (lines) to send.
 */
import type { DeploymentName } from "../../model/ids.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import { usageIn, type UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { Versions, WatchKind, WatchLine } from "../../model/watch/stream.ts";
import type { Instant } from "../machine.ts";
import { EventFeed } from "./event-feed.ts";
import {
  isDocumentCohort,
  namespaceIn,
  watchTimes,
  type Listing,
  type ReaderId,
  type WatchSubscription,
} from "./protocol.ts";
import { StateFeed } from "./state-feed.ts";
import type { WatchedDeployment } from "./watched-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { anySelects } from "../../model/permissions/namespace-pattern.ts";

/** Maximum number of deployment states in one batch. */
const statesMax = 100;

/** The serving node's current view of the fleet. */
export interface WatchState {
  readonly subjects: ReadonlyMap<DeploymentName, WatchedDeployment>;
  /** Deployments whose state is not confirmed by a leader's stream. */
  readonly open: ReadonlySet<DeploymentName>;
  readonly nodes: Listing<NodeView> | undefined;
  readonly namespaces: Listing<NamespaceView> | undefined;
  readonly usage: UsageView | undefined;
}

export class Reader {
  readonly id: ReaderId;
  readonly openedAt: Instant;
  readonly states: StateFeed | undefined;
  readonly events: EventFeed | undefined;
  /**
   * The deployments for which the client sent a resume token in `request.have`, limited to the client's
   * permitted namespaces.
   */
  readonly named: readonly DeploymentName[];
  /**
   * Messages waiting to be sent: fetched events, and the final messages for deleted deployments that the node
   * has stopped tracking.
   */
  readonly fetched: WatchLine[] = [];
  isWaiting = false;
  /**
   * True if the set of possibly stale deployments (`unsure`) may have changed since the set was last sent.
   */
  mayBeUnsureOtherwise = false;
  /** The wall-clock time for a pending heartbeat message. */
  #beat: number | undefined;
  /**
   * Deployments that must be sent before `synced`. Undefined while the node is still collecting the initial
   * state.
   */
  #first: Set<DeploymentName> | undefined;
  /**
   * The deployments last reported to the client as possibly stale. Undefined until the first `synced`
   * message.
   */
  #unsure: ReadonlySet<DeploymentName> | undefined;
  readonly #request: WatchSubscription;
  readonly #nodes: Map<string, string>;
  readonly #namespaces: Map<string, string>;
  #sent: Pick<WatchState, "nodes" | "namespaces" | "usage">;

  constructor(id: ReaderId, request: WatchSubscription, now: Instant) {
    this.id = id;
    this.#request = request;
    this.openedAt = now;
    const own = (kind: WatchKind, versions: Versions = {}) =>
      Object.entries(this.wants(kind) ? versions : {}).filter(([name]) => this.sees(namespaceIn(name)));
    const states = [...own("deployment", request.have.deployment), ...own("document", request.have.document)];
    const events = own("event", request.have.event);
    this.states = this.wants("deployment") || this.wants("document") ? new StateFeed(states, now) : undefined;
    this.events = this.wants("event") ? new EventFeed(id, request, events) : undefined;
    this.named = [...states, ...events].map(([name]) => name);
    this.#nodes = new Map(Object.entries(request.have.node ?? {}));
    this.#namespaces = new Map(
      Object.entries(request.have.namespace ?? {}).filter(([name]) => this.sees(name)),
    );
    this.#sent = { nodes: undefined, namespaces: undefined, usage: undefined };
  }

  get isSynced(): boolean {
    return this.#unsure !== undefined;
  }

  get isGathered(): boolean {
    return this.#first !== undefined;
  }

  get wantsDeployments(): boolean {
    return this.states !== undefined || this.events !== undefined;
  }

  wants(kind: WatchKind): boolean {
    return this.#request.kinds.includes(kind);
  }

  /**
   * Returns whether the client may access this namespace (invariant W7 in docs/internals/protocols/watch.md).
   */
  sees(namespace: string): boolean {
    return anySelects(this.#request.namespaces, namespace);
  }

  #follows(name: DeploymentName): boolean {
    const isWanted = isDocumentCohort(name)
      ? this.wants("document")
      : this.wants("deployment") || this.wants("event");
    return isWanted && this.sees(namespaceIn(name));
  }

  has(name: DeploymentName): boolean {
    return this.states?.has(name) === true || this.events?.has(name) === true;
  }

  changed(name: DeploymentName): void {
    if (!this.#follows(name)) return;
    if (isDocumentCohort(name) || this.wants("deployment")) this.states?.due.add(name);
    if (!isDocumentCohort(name)) this.events?.due.add(name);
  }

  beats(wallMs: number): void {
    this.#beat = wallMs;
    for (const name of this.events?.failed ?? []) this.events?.due.add(name);
  }

  /** Queues the final messages for a deleted deployment that the node is about to stop tracking. */
  ended(name: DeploymentName, subject: WatchedDeployment, now: Instant): void {
    const line = this.states?.take(name, subject, now);
    if (line !== undefined) this.fetched.push(line);
    const isPending = this.states?.heldBack.has(name) === true || this.events?.isBusyWith(name) === true;
    if (!isPending && !isDocumentCohort(name))
      this.fetched.push(...(this.events?.ended(name, subject) ?? []));
  }

  /** Marks the initial state as collected. `synced` follows once that state has been sent. */
  gathered(): void {
    this.#first = new Set([...(this.states?.due ?? []), ...(this.events?.due ?? [])]);
  }

  /** Returns the client's next messages and records them as sent. */
  take(state: WatchState, now: Instant): readonly WatchLine[] {
    const lines = [...this.#listed(state), ...this.fetched.splice(0), ...this.#states(state, now)];
    const { usage } = state;
    if (this.wants("usage") && usage !== undefined && usage !== this.#sent.usage)
      lines.push({ usage: this.#usageSeen(usage) });
    this.#sent = { nodes: state.nodes, namespaces: state.namespaces, usage };
    // Wait until no deployment state is unsent, so that the client gets a deployment's current state before
    // being told that the deployment is no longer stale.
    if (this.isSynced ? this.mayBeUnsureOtherwise && !this.states?.due.size : this.#isInitialStateSent()) {
      this.mayBeUnsureOtherwise = false;
      const unsure = this.#unsureNames(state, now);
      if (this.#unsure?.symmetricDifference(unsure).size !== 0)
        lines.push({ synced: true, unsure: [...unsure].toSorted() });
      this.#unsure = unsure;
    }
    if (this.#beat !== undefined) lines.push({ beat: this.#beat });
    this.#beat = undefined;
    return lines;
  }

  #isInitialStateSent(): boolean {
    const { states, events } = this;
    for (const name of this.#first ?? []) {
      if (states?.due.has(name) === true || events?.due.has(name) === true) return false;
      if (events?.isBusyWith(name) === true) return false;
      this.#first?.delete(name);
    }
    return this.isGathered;
  }

  #states({ subjects }: WatchState, now: Instant): readonly WatchLine[] {
    const lines: WatchLine[] = [];
    for (const name of this.states?.due ?? []) {
      if (lines.length >= statesMax) break;
      const subject = subjects.get(name);
      if (subject === undefined) this.states?.due.delete(name);
      const line = subject && this.states?.take(name, subject, now);
      if (line !== undefined) lines.push(line);
    }
    return lines;
  }

  #unsureNames({ subjects, open }: WatchState, now: Instant): ReadonlySet<DeploymentName> {
    const unsure = new Set([...(this.states?.heldBack ?? []), ...(this.events?.failed ?? [])]);
    for (const name of this.wantsDeployments ? open : []) {
      const subject = subjects.get(name);
      if (subject?.leaderlessSince === undefined || !this.#follows(name)) continue;
      // The first `synced` message reports leaderless deployments without waiting for `graceMs`, because the
      // client may have reconnected from a node that had already reported those deployments as stale.
      const isDue = (this.#unsure?.has(name) ?? true) || now >= subject.leaderlessSince + watchTimes.graceMs;
      if (isDue && (subject.exists || this.has(name))) unsure.add(name);
    }
    return unsure;
  }

  #listed({ nodes, namespaces, subjects }: WatchState): readonly WatchLine[] {
    const lines: WatchLine[] = [];
    if (this.wants("node") && nodes !== undefined && nodes !== this.#sent.nodes)
      for (const [node, changes] of differences(this.#nodes, nodes, () => true))
        lines.push({ node, ...changes, ...omitUndefined({ fleetSize: nodes.fleetSize }) });
    if (this.wants("namespace") && namespaces !== undefined && namespaces !== this.#sent.namespaces) {
      const items = new Map([...namespaces.items].filter(([name]) => this.sees(name)));
      const isEmpty = (namespace: string): boolean =>
        ![...subjects].some(
          ([name, { exists }]) => exists && !isDocumentCohort(name) && namespaceIn(name) === namespace,
        );
      for (const [namespace, changes] of differences(this.#namespaces, { ...namespaces, items }, isEmpty))
        lines.push({ namespace, ...changes });
    }
    return lines;
  }

  #usageSeen(usage: UsageView): UsageView {
    return this.#request.namespaces === undefined ? usage : usageIn(usage, (one) => this.sees(one));
  }
}

type Change<View> = { readonly version: string; readonly is: View } | { readonly gone: true };

/** Updates the client's versions in `has` to match the current `items`, and returns the changes. */
function differences<View>(
  has: Map<string, string>,
  { items, isComplete }: Listing<View>,
  mayBeGone: (name: string) => boolean,
): ReadonlyMap<string, Change<View>> {
  const changes = new Map<string, Change<View>>();
  for (const [name, item] of items) {
    if (has.get(name) !== item.version) changes.set(name, item);
    has.set(name, item.version);
  }
  for (const name of has.keys())
    if (isComplete && !items.has(name) && mayBeGone(name)) {
      has.delete(name);
      changes.set(name, { gone: true });
    }
  return changes;
}

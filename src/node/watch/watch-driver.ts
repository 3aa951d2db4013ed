/**
 * The driver of the watch state machine, which serves this node's watch clients (called readers). A
 * `WatchDriver` exists from the first client's request until the last client disconnects, and keeps no state
 * afterwards.
 */
import { WatchMachine } from "../../core/watch/machine.ts";
import type {
  Listing,
  ReaderId,
  WatchEffect,
  WatchInput,
  WatchSubscription,
} from "../../core/watch/protocol.ts";
import { isDeath } from "../../format/timeline/causes.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchKind, WatchLine } from "../../model/watch/stream.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import { digestOf } from "./cohort-status.ts";
import { WatchQueries, type WatchQueriesPorts } from "./queries.ts";
import { Poller } from "./poller.ts";
import { StatusSubscriber, type StatusSubscriberPorts } from "./status-subscriber.ts";
import { WatchedMembers } from "./watched-members.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { errorMessage } from "../../model/error-message.ts";

const usageIntervalMs = 2_000;
/**
 * Poll interval for changes that are not pushed to this node: namespaces, and deployments for which no cohort
 * member sends status updates.
 */
const pollIntervalMs = 10_000;
/** With a partial view, a watch finds new deployments only in the directory's indexes. */
const indexIntervalMs = 2_000;
const sourcesMax = 1_000;
const tooWide: Problem = {
  code: "unsupported",
  message: "a watch in a fleet with partial views can span at most 1,000 leaders' machines",
  next: "watch one namespace, with -n NAMESPACE",
};

export type WatchDriverPorts = WatchQueriesPorts &
  Omit<StatusSubscriberPorts, "feed" | "scope"> & {
    readonly membership: Pick<Membership, "isSettled">;
    readonly discovery: Discovery;
    readonly nodes: (members?: readonly MemberRecord[]) => readonly NodeView[];
    readonly namespaceViews: () => Promise<readonly NamespaceView[]>;
    readonly usage: (members?: readonly MemberRecord[]) => Promise<UsageView>;
  };

interface ReaderEntry {
  readonly kinds: readonly WatchKind[];
  /** Delivers watch messages to the client. Passing undefined ends the stream. */
  deliver: (lines: readonly WatchLine[] | undefined) => void;
}

export class WatchDriver {
  /** The reason why the driver has closed its streams. */
  problem: Problem | undefined;
  readonly #scope: readonly string[] | undefined;
  readonly #members: WatchedMembers | undefined;
  readonly #ports: WatchDriverPorts;
  readonly #machine: WatchMachine;
  readonly #sources: StatusSubscriber;
  readonly #queries: WatchQueries;
  readonly #pollers: Readonly<Record<"census" | "node" | "namespace" | "usage", Poller>>;
  readonly #readers = new Map<ReaderId, ReaderEntry>();
  #nextReader = 1;
  #timer: { readonly at: number; readonly cancel: () => void } | undefined;

  /** `scope` lists the namespaces to follow. Undefined means all. */
  constructor(ports: WatchDriverPorts, scope: readonly string[] | undefined) {
    const { isPartial } = ports.discovery;
    this.#ports = ports;
    this.#scope = scope;
    this.#members = isPartial ? new WatchedMembers(ports) : undefined;
    this.#machine = new WatchMachine(ports.clock.now(), isPartial);
    this.#sources = new StatusSubscriber({ ...ports, scope, feed: (input) => this.#feed(input) });
    this.#queries = new WatchQueries(ports);
    const poller = (
      intervalMs: number,
      minPauseMs: number,
      poll: () => Promise<WatchInput> | WatchInput,
    ): Poller =>
      new Poller(ports, {
        intervalMs,
        minPauseMs,
        poll: async (signal) => {
          const input = await poll();
          if (!signal.aborted) this.#feed(input);
        },
      });
    this.#pollers = {
      census: poller(isPartial ? indexIntervalMs : pollIntervalMs, 1_000, async () => ({
        kind: "census",
        names: await this.#required(this.#queries.listDeployments(scope)),
      })),
      node: poller(pollIntervalMs, isPartial ? 500 : 50, async () =>
        this.#nodes(this.#members && (await this.#required(this.#members.read(this.#holders())))),
      ),
      namespace: poller(pollIntervalMs, 500, async () => ({
        kind: "namespaces",
        listing: await this.#namespaces(),
      })),
      usage: poller(usageIntervalMs, 0, async () => ({ kind: "usage", usage: await this.#usage() })),
    };
  }

  get size(): number {
    return this.#readers.size;
  }

  join(subscription: WatchSubscription): ReaderId {
    const reader = this.#nextReader++;
    this.#readers.set(reader, { kinds: subscription.kinds, deliver: () => {} });
    this.#feed({ kind: "open", reader, wish: subscription });
    this.#updatePollers();
    return reader;
  }

  /**
   * Resolves with the client's next batch of watch messages, or with undefined once the client has
   * disconnected.
   */
  async next(reader: ReaderId): Promise<readonly WatchLine[] | undefined> {
    const entry = this.#readers.get(reader);
    if (entry === undefined) return undefined;
    return new Promise((resolve) => {
      entry.deliver = resolve;
      this.#feed({ kind: "ready", reader });
    });
  }

  leave(reader: ReaderId): void {
    this.#readers.get(reader)?.deliver(undefined);
    if (!this.#readers.delete(reader)) return;
    this.#feed({ kind: "close", reader });
    this.#updatePollers();
  }

  close(): void {
    for (const reader of this.#readers.keys()) this.leave(reader);
  }

  /** `isLoadOnly` is true if only the free capacity of a machine has changed. */
  fleetChanged(isLoadOnly: boolean): void {
    this.#pollers.node.trigger();
    if (isLoadOnly) return;
    this.#updatePollers();
    this.#pollers.census.trigger();
  }

  namespacesChanged(): void {
    this.#pollers.namespace.trigger();
  }

  /** Starts and stops the pollers, so that only the kinds of object that some client watches are polled. */
  #updatePollers(): void {
    const kinds = new Set([...this.#readers.values()].flatMap((entry) => entry.kinds));
    const wantsDeployments = kinds.has("deployment") || kinds.has("event") || kinds.has("document");
    const { discovery, membership } = this.#ports;
    if (discovery.isPartial) this.#followLeaders();
    else if (wantsDeployments)
      this.#sources.reconcile(discovery.sample().flatMap(({ id }) => membership.record(id)?.id ?? []));
    if (!wantsDeployments) this.#sources.close();
    this.#pollers.census.setEnabled(wantsDeployments);
    for (const kind of ["node", "namespace", "usage"] as const)
      this.#pollers[kind].setEnabled(kinds.has(kind));
  }

  /** Subscribes to the sources, so that a leader's death is known before its stream times out. */
  #followLeaders(): void {
    const wanted = this.#machine.deployments().map(({ sources }) => sources);
    if (new Set(wanted.flatMap((nodes) => (nodes.length === 1 ? nodes : []))).size > sourcesMax)
      return this.#fail(tooWide);
    // The search for leaders gets as many streams again. Deployments beyond that wait for their turn.
    const nodes = [...new Set(wanted.toSorted((a, b) => a.length - b.length).flat())].slice(
      0,
      2 * sourcesMax,
    );
    this.#ports.discovery.subscribe(`watch ${JSON.stringify(this.#scope)}`, nodes);
    if (this.#pollers.census.isEnabled) this.#sources.reconcile(nodes);
  }

  /** Ends the streams if a list fails without which no client can get its initial state. */
  #required<T>(list: Promise<T>): Promise<T> {
    list.catch((error: unknown) => {
      if (error instanceof ProblemError && error.problem.code === "unsupported") this.#fail(error.problem);
      else if (this.#ports.discovery.isPartial && !this.#machine.hasSyncedReader)
        this.#fail({ code: "unreachable", message: `cannot start the watch: ${errorMessage(error)}` });
    });
    return list;
  }

  #fail(problem: Problem): void {
    this.problem = problem;
    queueMicrotask(() => this.close());
  }

  #holders(): ReadonlySet<string> {
    const views = this.#machine.deployments().flatMap(({ shown }) => shown?.is ?? []);
    const holders = views.flatMap(({ replicas }) => replicas.map(({ node }) => node));
    // The leader of a deployment with hosts has the figures of its requests.
    const leaders = views.flatMap(({ programs, steward }) => (programs && steward) ?? []);
    return new Set([...new Set([this.#ports.peers.self, ...holders, ...leaders])].slice(0, sourcesMax));
  }

  /** Without this lookup, a far machine would be shown as alive until the next poll, after its replicas moved. */
  #refreshDead(lines: readonly WatchLine[]): void {
    if (this.#members === undefined) return;
    const dead = lines.flatMap((line) =>
      "event" in line && "is" in line && isDeath(line.is) ? (line.is.node ?? []) : [],
    );
    for (const id of new Set(dead))
      void this.#members.refresh(id).then((members) => {
        if (members !== undefined && this.#pollers.node.isEnabled) this.#feed(this.#nodes(members));
      });
  }

  async #usage(): Promise<UsageView> {
    return this.#ports.usage(this.#members && (await this.#members.read(this.#holders())));
  }

  #nodes(members: readonly MemberRecord[] | undefined): WatchInput {
    const { nodes, peers, membership } = this.#ports;
    // A new machine may reuse the name of a dead one. Sort live nodes last, because the last entry for a name
    // wins.
    const views = nodes(members).toSorted(
      (a, b) => Number(a.status === "alive") - Number(b.status === "alive"),
    );
    const fleetSize = this.#members?.fleetSize;
    const listing = listingOf(views, `${peers.self}${fleetSize ?? ""}`, membership.isSettled);
    return { kind: "nodes", listing: { ...listing, fleetSize } };
  }

  async #namespaces(): Promise<Listing<NamespaceView>> {
    const { namespaceViews, membership, discovery } = this.#ports;
    const reachesHalf = (): boolean => {
      const members = discovery.sample().filter(({ status }) => status !== "left");
      return (
        membership.isSettled &&
        2 * members.filter(({ status }) => status === "alive").length >= members.length
      );
    };
    const reachedHalf = reachesHalf();
    return listingOf(await namespaceViews(), "", reachedHalf && reachesHalf());
  }

  #feed(input: WatchInput): void {
    const { clock } = this.#ports;
    const effects = this.#step(input);
    const at = this.#machine.deadline();
    if (at !== this.#timer?.at) {
      this.#timer?.cancel();
      this.#timer = at === undefined ? undefined : { at, cancel: clock.at(at, () => this.#timeout()) };
    }
    for (const effect of effects) this.#runEffect(effect);
  }

  /**
   * Steps the state machine. An exception closes the watch streams and affects nothing else. The clients
   * reconnect and get a new state machine.
   */
  #step(input: WatchInput): readonly WatchEffect[] {
    try {
      return this.#machine.step(input, this.#ports.clock.now());
    } catch (error) {
      const stack = error instanceof Error ? error.stack : undefined;
      this.#ports.logger.error("the watch API failed; closing its streams so that clients reconnect", {
        logCode: "internal-error",
        error: stack ?? String(error),
      });
      queueMicrotask(() => this.close());
      return [];
    }
  }

  #timeout(): void {
    if (this.#ports.discovery.isPartial) this.#followLeaders();
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#feed({ kind: "timeout", wallMs: Math.round(this.#ports.clock.wallMs()) });
  }

  #runEffect(effect: WatchEffect): void {
    switch (effect.kind) {
      case "tell":
        this.#refreshDead(effect.lines);
        return this.#readers.get(effect.reader)?.deliver(effect.lines);
      case "ask":
        return void this.#queries
          .find(effect.name, effect.leader)
          .then((finding) => this.#feed({ kind: "found", name: effect.name, finding }));
      case "read":
        return void this.#queries
          .read(effect.read)
          .then((excerpt) => this.#feed({ ...effect, kind: "excerpt", excerpt }));
      case "names-changed":
        return this.namespacesChanged();
    }
  }
}

/**
 * Returns the views by name, each with a hash as its `version`. If different nodes may see different views,
 * pass this node's ID as `viewer`, so that the hash differs between nodes too.
 */
function listingOf<View extends { readonly name: string }>(
  views: readonly View[],
  viewer: string,
  isComplete: boolean,
): Listing<View> {
  return {
    items: new Map(views.map((is) => [is.name, { version: digestOf({ viewer, is }), is }])),
    isComplete,
  };
}

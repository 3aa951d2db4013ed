/**
 * Publishing of deployments' status updates to the nodes that have watch clients. This node publishes for the
 * cohorts that it leads, and for the leaderless and deleted cohorts of which it is a member. Updates are sent
 * in batches, called frames. No work is done while no node is subscribed.
 */
import { excerptOf } from "../../core/watch/bookmark.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { StatusUpdate } from "../../model/watch/status-update.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Duplex } from "../../ports/transport.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { statusUpdatesMethod, statusUpdatesFrameSchema } from "../../wire/views/watch.ts";
import type { CohortMember } from "../cohorts/cohort-member.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import type { FleetView } from "../cohorts/views/deployment-views.ts";
import { MessageStream } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";
import { Notifier } from "./notifier.ts";
import { keptHistoryOf, statusUpdateOf } from "./cohort-status.ts";
import { jsonOf } from "../../wire/encoding/codec.ts";

/** Debounce delay: changes within this time share a frame. */
const debounceMs = 50;
/** Maximum interval between frames. An empty frame serves as a keepalive. */
export const frameMs = 2_000;
/** Approximate size limit of a frame. Each status update counts as one plus its number of replicas. */
const frameWeightMax = 200;

export interface StatusPublisherPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly peers: Peers;
  readonly cohortMembers: Pick<CohortMembers, "all" | "allCreated" | "get">;
  readonly view: FleetView;
  readonly seal: { readonly keyedHash: (text: string) => string };
}

export interface Frame {
  readonly bulletins: readonly StatusUpdate[];
  readonly withdrawn: readonly GroupId[];
  readonly isWhole: boolean;
}

interface Listener {
  readonly node: NodeId;
  readonly abort: AbortController;
  /** Cohorts with unsent changes. A slow subscriber costs no more memory than this set. */
  readonly due: Set<GroupId>;
  readonly sent: Map<GroupId, StatusUpdate>;
  /** Cohorts that had no leader at the last check. */
  leaderless: ReadonlySet<GroupId>;
  readonly notifier: Notifier;
}

export class StatusPublisher {
  readonly #ports: StatusPublisherPorts;
  readonly #listeners = new Set<Listener>();
  /** Cache of status updates by cohort state, shared by all subscribers. Cleared when the fleet changes. */
  #cache = new WeakMap<object, StatusUpdate>();

  constructor(ports: StatusPublisherPorts) {
    this.#ports = ports;
    const { peers, cohortMembers } = ports;
    peers.handleStream(statusUpdatesMethod, (from, _header, duplex) => void this.#serve(from, duplex));
    peers.handle(methods.excerpt, (_from, { group, bookmark, tail }) => {
      const state = cohortMembers.get(group)?.state;
      return state === undefined ? {} : { excerpt: excerptOf(keptHistoryOf(state), bookmark, tail) };
    });
  }

  stepped({ id }: CohortMember): void {
    for (const { due, notifier } of this.#listeners) {
      due.add(id);
      notifier.notify();
    }
  }

  /**
   * Recomputes all status updates, because they include machine names and show the replicas of dead machines
   * as broken.
   */
  fleetChanged(): void {
    this.#cache = new WeakMap();
    for (const { node, abort, due, sent, notifier } of this.#listeners) {
      const status = this.#ports.view.member(node)?.status;
      if (status === "dead" || status === "left") abort.abort();
      for (const group of sent.keys()) due.add(group);
      notifier.notify();
    }
  }

  close(): void {
    for (const { abort } of this.#listeners) abort.abort();
  }

  /** Yields a snapshot of all cohorts and then their changes, until `abort`. */
  async *frames(node: NodeId, abort: AbortController): AsyncGenerator<Frame> {
    const { clock, cohortMembers } = this.#ports;
    const { signal } = abort;
    yield { bulletins: [], withdrawn: [], isWhole: false };
    // Wait for cohorts that are being created, so that the snapshot includes a deployment whose creation was
    // just acknowledged.
    const due = new Set((await cohortMembers.allCreated()).map(({ id }) => id));
    const notifier = new Notifier(signal);
    const listener: Listener = {
      node,
      abort,
      due,
      notifier,
      sent: new Map(),
      leaderless: this.#leaderlessGroups(),
    };
    this.#listeners.add(listener);
    try {
      for (let isWhole = false; !isWhole && !signal.aborted;) {
        const nextUpdates = this.#nextUpdates(listener);
        isWhole = due.size === 0;
        yield { ...nextUpdates, isWhole };
      }
      let pollAt = clock.now() + frameMs;
      while (!signal.aborted) {
        if (due.size === 0) {
          const cancel = clock.at(pollAt, () => notifier.notify());
          await notifier.wait();
          cancel();
          if (due.size > 0) await pause(clock, debounceMs, signal);
        }
        const isPollDue = clock.now() >= pollAt;
        if (isPollDue) {
          pollAt = clock.now() + frameMs;
          // A cohort member gets no input when its leader becomes unresponsive, so poll for leaderless
          // cohorts. Most elections finish between two polls and go unreported.
          const [before, now] = [listener.leaderless, this.#leaderlessGroups()];
          for (const group of before.symmetricDifference(now)) due.add(group);
          listener.leaderless = now;
        }
        const nextUpdates = this.#nextUpdates(listener);
        const isDue = isPollDue || nextUpdates.bulletins.length + nextUpdates.withdrawn.length > 0;
        if (isDue && !signal.aborted) yield { ...nextUpdates, isWhole: true };
      }
    } finally {
      this.#listeners.delete(listener);
      if (this.#listeners.size === 0) this.#cache = new WeakMap();
    }
  }

  #leaderlessGroups(): Set<GroupId> {
    const members = this.#ports.cohortMembers.all().filter(isLeaderless);
    return new Set(members.map(({ id }) => id));
  }

  #nextUpdates({ due, sent, leaderless: leaderlessGroups }: Listener): Omit<Frame, "isWhole"> {
    const statusUpdates: StatusUpdate[] = [];
    const withdrawn: GroupId[] = [];
    let weight = 0;
    for (const id of due) {
      if (weight >= frameWeightMax) break;
      due.delete(id);
      const statusUpdate = this.#statusUpdateOn(id, leaderlessGroups.has(id));
      if (statusUpdate === undefined) {
        if (sent.delete(id)) withdrawn.push(id);
      } else if (!isSame(statusUpdate, sent.get(id))) {
        sent.set(id, statusUpdate);
        statusUpdates.push(statusUpdate);
        weight += 1 + statusUpdate.is.replicas.length;
      }
    }
    return { bulletins: statusUpdates, withdrawn };
  }

  #statusUpdateOn(id: GroupId, wasLeaderless: boolean): StatusUpdate | undefined {
    const { cohortMembers, view, peers, seal } = this.#ports;
    const member = cohortMembers.get(id);
    const state = member?.state;
    if (member === undefined || state === undefined || member.standing.kind === "set-aside") return undefined;
    if (workloadOf(state.spec).kind === "store") return undefined;
    const isDeleted = state.status === "deleted";
    const isLeader = member.isCurrentLeader && !isDeleted;
    if (!isLeader && !isDeleted && !(wasLeaderless && isLeaderless(member))) return undefined;
    const { isOnFirstTrial, wait, failingPercent, awaitsTraffic } = member.watchedFacts;
    const facts = { node: peers.self, isLeader, ...member.watchedFacts };
    // These facts change the status but not the state.
    const isCacheable = !isOnFirstTrial && (wait ?? failingPercent ?? awaitsTraffic) === undefined;
    const cache = isCacheable ? this.#cache.get(state) : undefined;
    const statusUpdate =
      cache?.isSteward === isLeader ? cache : statusUpdateOf(state, view, facts, seal.keyedHash);
    if (isCacheable) this.#cache.set(state, statusUpdate);
    return statusUpdate;
  }

  async #serve(from: NodeId, duplex: Duplex): Promise<void> {
    const abort = new AbortController();
    abort.signal.addEventListener("abort", () => duplex.abort(), { once: true });
    const stream = new MessageStream(duplex);
    // The subscriber never sends data, so any read result means that the stream has ended.
    const end = (): void => abort.abort();
    stream.messages().next().then(end, end);
    try {
      for await (const frame of this.frames(from, abort))
        await stream.send(jsonOf(statusUpdatesFrameSchema, frame));
    } catch (error) {
      this.#ports.logger.debug("status update stream ended", { to: from, error: String(error) });
    }
    end();
  }
}

/**
 * Returns whether the cohort has no usable leader. A leader that was just elected does not count, because it
 * cannot report the cohort's state yet.
 */
function isLeaderless(member: CohortMember): boolean {
  return member.state !== undefined && (member.isLeader ? !member.isCurrentLeader : member.isLeaderless);
}

function isSame(a: StatusUpdate, b: StatusUpdate | undefined): boolean {
  return a.index === b?.index && a.digest === b.digest && a.isSteward === b.isSteward;
}

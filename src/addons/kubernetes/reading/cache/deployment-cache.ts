/**
 * Deployments with their specs. A state from the watch has no spec, and is combined with the cached spec only
 * while the watch agrees with the last read. A status therefore never describes another spec.
 */
import type { DeploymentKey } from "../../../../api/deployments.ts";
import type { MusterClient } from "../../../../client/muster-client.ts";
import { findDeployment } from "../../../../kubernetes/objects/snapshot.ts";
import { isKnown } from "../../../../model/deployment/listed-deployment.ts";
import { deploymentName } from "../../../../model/deployment/spec.ts";
import { withheld } from "../../../../model/permissions/redaction.ts";
import type { DeploymentView } from "../../../../model/views.ts";
import type { DeploymentLine, WatchedDeployment } from "../../../../model/watch/stream.ts";
import type { DeploymentState } from "../objects/deployment-objects.ts";
import type { Needs } from "../objects/kinds.ts";
import { countRecentlyStarted, isStuck } from "../objects/workload.ts";
import { hasCode } from "../../../../model/problems/problem.ts";
import { readEach, Slots, type Slot } from "./slots.ts";

const eventsMax = 100;

interface Cached extends DeploymentState {
  /** The views for which the details were read. */
  readonly versionsOf?: DeploymentView;
  readonly historyOf?: DeploymentView;
}

interface Watched {
  readonly state: WatchedDeployment;
  /** When the watch first showed this spec, on the `performance` clock. */
  readonly specMs: number;
}

const comparedFields = [
  "status",
  "templateHash",
  "desired",
  "replicas",
  "rollout",
  "job",
  "unplaced",
  "heldUpdate",
] as const;

function agreesWithWatch({ value, watched, readMs }: Slot<Cached, Watched>): boolean {
  if (value === undefined || watched === undefined)
    return value === undefined && watched?.state.status !== "active";
  return (
    readMs >= watched.specMs &&
    comparedFields.every((field) => Bun.deepEquals(value.view[field], watched.state[field]))
  );
}

function lacksVersions({ view: { spec, rollout }, versionsOf }: Cached): boolean {
  const isReadable = (spec.template.document ?? withheld) !== withheld;
  return isReadable && !Bun.deepEquals(rollout?.former ?? [], versionsOf?.rollout?.former ?? []);
}

function lacksHistory({ view, historyOf }: Cached): boolean {
  return view.status === "active" && view !== historyOf;
}

export class DeploymentCache {
  readonly slots = new Slots<Cached, Watched>();
  readonly #client: MusterClient;
  readonly #signal: AbortSignal;
  readonly #onChange: (namespace: string) => void;
  readonly #reads = new Set<{ readonly namespace: string | undefined; readonly name?: string }>();
  /** How far the agent's clock is ahead of this one. */
  #clockOffsetMs = 0;

  constructor(client: MusterClient, signal: AbortSignal, onChange: (namespace: string) => void) {
    this.#client = client;
    this.#signal = signal;
    this.#onChange = onChange;
  }

  states(namespace: string | undefined): readonly DeploymentState[] {
    return this.slots.in(namespace).flatMap(({ value }) => value ?? []);
  }

  receive(line: DeploymentLine): void {
    const slot = this.slots.named(line.deployment);
    const { key, value, watched } = slot;
    const agreed = agreesWithWatch(slot);
    const state = "is" in line && line.is.status !== "deleted" ? line.is : undefined;
    const isSameSpec =
      state?.specTag !== undefined && watched !== undefined && state.specTag === watched.state.specTag;
    slot.watched = state && { state, specMs: isSameSpec ? watched.specMs : performance.now() };
    // The response to a pending read may be older than this state, and would then undo it.
    const isBeingRead = this.#reads
      .values()
      .some(
        ({ namespace = key.namespace, name = key.name }) => namespace === key.namespace && name === key.name,
      );
    if (!agreed || !isSameSpec || isBeingRead || value === undefined) return;
    const { spec, epoch, freshness } = value.view;
    slot.value = { ...value, view: { ...state, spec, epoch, freshness } };
    this.#recount(slot);
    this.#onChange(key.namespace);
  }

  /** Updates the number of recently started replicas, and returns whether it has changed. */
  #recount(slot: Slot<Cached, Watched>): boolean {
    if (slot.value === undefined) return false;
    const recentlyStarted = countRecentlyStarted(slot.value.view, Date.now() + this.#clockOffsetMs);
    if (recentlyStarted === (slot.value.recentlyStarted ?? 0)) return false;
    slot.value = { ...slot.value, recentlyStarted };
    return true;
  }

  /** `nowMs` is on the agent's clock, like the times in a view. */
  checkDeadlines(nowMs: number): void {
    this.#clockOffsetMs = nowMs - Date.now();
    for (const slot of this.slots.in(undefined)) {
      if (this.#recount(slot)) this.#onChange(slot.key.namespace);
      const { key, value } = slot;
      if (value === undefined || value.stuckView === value.view || !isStuck(value.view, nowMs)) continue;
      if (!agreesWithWatch(slot)) continue;
      slot.value = { ...value, stuckView: value.view };
      this.#onChange(key.namespace);
    }
  }

  /** Returns the deployments for which the watch has another state, or that lack a needed detail. */
  outdated(needs: Needs, namespace: string | undefined): readonly DeploymentKey[] {
    const lacksDetails = (value: Cached) =>
      (needs.versions && lacksVersions(value)) || (needs.history && lacksHistory(value));
    return this.slots
      .in(namespace)
      .filter((slot) => !agreesWithWatch(slot) || (slot.value && lacksDetails(slot.value)))
      .map(({ key }) => key);
  }

  /** Rejects if the deployment may exist but cannot be read. */
  async read(key: DeploymentKey, needs: Needs): Promise<void> {
    const [readMs, pending] = [performance.now(), { ...key }];
    this.#reads.add(pending);
    try {
      const view = await this.#client.inspect(key).catch((error: unknown) => {
        if (hasCode(error, "not-found")) return undefined;
        if (hasCode(error, "no-quorum")) return findDeployment(this.#client, key);
        throw error;
      });
      await this.#store(key, view, readMs, needs);
    } finally {
      this.#reads.delete(pending);
    }
  }

  /** Brings all deployments up to date. Returns the names of the unavailable ones, which keep their last state. */
  async readAll(needs: Needs, namespace: string | undefined): Promise<readonly string[]> {
    const [readMs, pending] = [performance.now(), { namespace }];
    const unavailable: string[] = [];
    this.#reads.add(pending);
    try {
      const listed = new Map(
        (await this.#client.deployments(namespace)).map((one) => [this.slots.at(one), one]),
      );
      await readEach(this.slots.in(namespace), async (slot) => {
        const view = listed.get(slot);
        try {
          if (view !== undefined && isKnown(view)) await this.#store(slot.key, view, readMs, needs);
          else if (view ?? slot.value) await this.read(slot.key, needs);
        } catch (error) {
          if (!hasCode(error, "no-quorum", "no-steward", "unreachable")) throw error;
          unavailable.push(deploymentName(slot.key));
        }
      });
    } finally {
      this.#reads.delete(pending);
    }
    return unavailable;
  }

  async #store(
    key: DeploymentKey,
    read: DeploymentView | undefined,
    readMs: number,
    needs: Needs,
  ): Promise<void> {
    const known = this.slots.at(key).value;
    const view = read === undefined || read.status === "deleted" ? undefined : newerOf(known?.view, read);
    const details = view && (await this.#readDetails({ ...known, view }, needs));
    const slot = this.slots.at(key);
    const newest = readMs < slot.readMs ? slot.value?.view : view;
    slot.readMs = Math.max(slot.readMs, readMs);
    if (newest === slot.value?.view && details === undefined && !this.#recount(slot)) return;
    slot.value = newest && { ...slot.value, ...details, view: newest };
    this.#recount(slot);
    this.#onChange(key.namespace);
  }

  /** Returns undefined if no detail is needed. */
  async #readDetails(cached: Cached, needs: Needs): Promise<Partial<Cached> | undefined> {
    const { view } = cached;
    let details: Partial<Cached> | undefined;
    // An old replica's Pod needs its version even if this read is for another kind.
    const isUpdating = view.replicas.some(({ templateHash }) => templateHash !== view.templateHash);
    try {
      if (
        (needs.versions || isUpdating || cached.versions) &&
        view.status === "active" &&
        lacksVersions(cached)
      )
        details = { versions: await this.#client.documents.ofVersions(view), versionsOf: view };
      if (needs.history && lacksHistory(cached)) {
        const events = this.#client.events(view, {
          follow: false,
          sinceIndex: 0,
          tail: eventsMax,
          signal: this.#signal,
        });
        details = { ...details, history: await Array.fromAsync(events), historyOf: view };
      }
    } catch (error) {
      if (!hasCode(error, "not-found")) throw error;
    }
    return details;
  }
}

/** Returns `known` if nothing has changed, or if `read` comes from a cohort member that lags behind. */
function newerOf(known: DeploymentView | undefined, read: DeploymentView): DeploymentView {
  if (known === undefined || known.epoch !== read.epoch) return read;
  const isBehind = read.freshness.source !== "steward" && read.freshness.index < known.freshness.index;
  return isBehind || Bun.deepEquals(known, read) ? known : read;
}

/**
 * The driver of the watch state machine. An instance lives from the first reader on this node until the last
 * one leaves, and keeps no state afterwards.
 */
import { WatchMachine } from "../../core/watch/machine.ts";
import type { Listing, ReaderId, WatchEffect, WatchInput, Wish } from "../../core/watch/protocol.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchKind, WatchLine } from "../../model/watch.ts";
import type { Membership } from "../fleet/membership.ts";
import { digestOf } from "./cohort-bulletin.ts";
import { Inquiries, type InquiriesPorts } from "./inquiries.ts";
import { Round } from "./round.ts";
import { Sources, type SourcesPorts } from "./sources.ts";

const usageMs = 2_000;
/**
 * Poll interval for changes that are not pushed to this node: namespaces, and deployments that no member
 * reports.
 */
const lookMs = 10_000;

export type AudiencePorts = InquiriesPorts &
  Omit<SourcesPorts, "feed"> & {
    readonly membership: Pick<Membership, "members">;
    readonly nodes: () => readonly NodeView[];
    readonly namespaceViews: () => Promise<readonly NamespaceView[]>;
    readonly usage: () => Promise<UsageView>;
  };

interface Seat {
  readonly kinds: readonly WatchKind[];
  /** Delivers lines to the reader. Undefined ends the stream. */
  tell: (lines: readonly WatchLine[] | undefined) => void;
}

export class Audience {
  readonly #ports: AudiencePorts;
  readonly #machine: WatchMachine;
  readonly #sources: Sources;
  readonly #inquiries: Inquiries;
  readonly #rounds: Readonly<Record<"census" | "node" | "namespace" | "usage", Round>>;
  readonly #seats = new Map<ReaderId, Seat>();
  #nextReader = 1;
  #timer: { readonly at: number; readonly cancel: () => void } | undefined;

  constructor(ports: AudiencePorts) {
    this.#ports = ports;
    this.#machine = new WatchMachine(ports.clock.now());
    this.#sources = new Sources({ ...ports, feed: (input) => this.#feed(input) });
    this.#inquiries = new Inquiries(ports);
    const round = (everyMs: number, restMs: number, look: () => Promise<WatchInput> | WatchInput): Round =>
      new Round(ports, {
        everyMs,
        restMs,
        look: async (signal) => {
          const input = await look();
          if (!signal.aborted) this.#feed(input);
        },
      });
    this.#rounds = {
      census: round(lookMs, 1_000, async () => ({ kind: "census", names: await this.#inquiries.census() })),
      node: round(lookMs, 50, () => ({ kind: "nodes", listing: this.#nodes() })),
      namespace: round(lookMs, 500, async () => ({ kind: "namespaces", listing: await this.#namespaces() })),
      usage: round(usageMs, 0, async () => ({ kind: "usage", usage: await ports.usage() })),
    };
  }

  get size(): number {
    return this.#seats.size;
  }

  join(wish: Wish): ReaderId {
    const reader = this.#nextReader++;
    this.#seats.set(reader, { kinds: wish.kinds, tell: () => {} });
    this.#feed({ kind: "open", reader, wish });
    this.#adjust();
    return reader;
  }

  /** Resolves with the reader's next lines, or with undefined once the reader has left. */
  async next(reader: ReaderId): Promise<readonly WatchLine[] | undefined> {
    const seat = this.#seats.get(reader);
    if (seat === undefined) return undefined;
    return new Promise((resolve) => {
      seat.tell = resolve;
      this.#feed({ kind: "ready", reader });
    });
  }

  leave(reader: ReaderId): void {
    this.#seats.get(reader)?.tell(undefined);
    if (!this.#seats.delete(reader)) return;
    this.#feed({ kind: "close", reader });
    this.#adjust();
  }

  close(): void {
    for (const reader of this.#seats.keys()) this.leave(reader);
  }

  /** `isOfWork` is true if only the free capacity of a machine has changed. */
  fleetChanged(isOfWork: boolean): void {
    this.#rounds.node.soon();
    if (isOfWork) return;
    this.#adjust();
    this.#rounds.census.soon();
  }

  namespacesChanged(): void {
    this.#rounds.namespace.soon();
  }

  /** Starts and stops the pollers, so that only the kinds that some reader wants are polled. */
  #adjust(): void {
    const kinds = new Set([...this.#seats.values()].flatMap((seat) => seat.kinds));
    const wantsDeployments = kinds.has("deployment") || kinds.has("event");
    if (wantsDeployments) this.#sources.look();
    else this.#sources.close();
    this.#rounds.census.wanted(wantsDeployments);
    for (const kind of ["node", "namespace", "usage"] as const) this.#rounds[kind].wanted(kinds.has(kind));
  }

  #nodes(): Listing<NodeView> {
    const { nodes, peers, membership } = this.#ports;
    // A new machine may reuse the name of a dead one. Sort live nodes last, because the last entry for a name
    // wins.
    const views = nodes().toSorted((a, b) => Number(a.status === "alive") - Number(b.status === "alive"));
    return listingOf(views, peers.self, membership.isSettled);
  }

  async #namespaces(): Promise<Listing<NamespaceView>> {
    const { namespaceViews, membership } = this.#ports;
    const hearsMost = (): boolean => {
      const members = membership.everybody().filter(({ status }) => status !== "left");
      return (
        membership.isSettled &&
        2 * members.filter(({ status }) => status === "alive").length >= members.length
      );
    };
    const heardMost = hearsMost();
    return listingOf(await namespaceViews(), "", heardMost && hearsMost());
  }

  #feed(input: WatchInput): void {
    const { clock } = this.#ports;
    const effects = this.#step(input);
    const at = this.#machine.deadline();
    if (at !== this.#timer?.at) {
      this.#timer?.cancel();
      this.#timer = at === undefined ? undefined : { at, cancel: clock.at(at, () => this.#timeout()) };
    }
    for (const effect of effects) this.#carryOut(effect);
  }

  /**
   * Bulkhead: an exception here closes the readers' streams and affects nothing else. The readers resume with
   * a new state machine.
   */
  #step(input: WatchInput): readonly WatchEffect[] {
    try {
      return this.#machine.step(input, this.#ports.clock.now());
    } catch (error) {
      const stack = error instanceof Error ? error.stack : undefined;
      this.#ports.logger.error("watch failed; closing its streams so that readers reconnect", {
        error: stack ?? String(error),
      });
      queueMicrotask(() => this.close());
      return [];
    }
  }

  #timeout(): void {
    this.#timer = undefined;
    this.#feed({ kind: "timeout", wallMs: Math.round(this.#ports.clock.wallMs()) });
  }

  #carryOut(effect: WatchEffect): void {
    switch (effect.kind) {
      case "tell":
        return this.#seats.get(effect.reader)?.tell(effect.lines);
      case "ask":
        return void this.#inquiries
          .find(effect.name)
          .then((finding) => this.#feed({ ...effect, kind: "found", finding }));
      case "read":
        return void this.#inquiries
          .read(effect.read)
          .then((excerpt) => this.#feed({ ...effect, kind: "excerpt", excerpt }));
      case "names-changed":
        return this.namespacesChanged();
    }
  }
}

/** `viewer` is the node whose view this is. It is part of the version where views differ between nodes. */
function listingOf<View extends { readonly name: string }>(
  views: readonly View[],
  viewer: string,
  isWhole: boolean,
): Listing<View> {
  return { items: new Map(views.map((is) => [is.name, { version: digestOf({ viewer, is }), is }])), isWhole };
}

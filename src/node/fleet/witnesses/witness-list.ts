/**
 * The driver of this node's witness list. The driver keeps the list on disk, and surveys the neighbours while a
 * change waits for a quorum. A fleet without changes sends nothing. docs/internals/protocols/witnesses.md has
 * the rules.
 */
import type { Instant } from "../../../core/machine.ts";
import type { MembershipEvent } from "../../../core/membership/protocol.ts";
import {
  afterSurvey,
  clockwise,
  firstList,
  isUnsettled,
  reach,
  withSeen,
} from "../../../core/membership/witness-list.ts";
import { mayAdmit } from "../../../core/membership/witness-quorum.ts";
import { isAgentStopped, isUp, type MemberRecord } from "../../../model/fleet/member.ts";
import type { Reservation, Witness } from "../../../model/fleet/witness.ts";
import type { NodeId } from "../../../model/ids.ts";
import { witnessListSchema } from "../../../wire/membership/witnesses.ts";
import type { Keyring } from "../../identity/keyring.ts";
import type { Peers } from "../../peers/peers.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";
import { WitnessSurvey } from "./survey.ts";

export interface WitnessListPorts extends PersistedRecordPorts {
  readonly peers: Peers;
  readonly discovery: Pick<Discovery, "isOff" | "isPartial" | "sample">;
  readonly membership: Pick<Membership, "isSettled" | "knownNodes" | "listen" | "newcomer" | "record">;
  readonly keyring: Pick<Keyring, "isForgotten" | "listen">;
}

/** Time for a dead machine's directory records to reach other nodes, before that machine is retired. */
const retireAfterMs = 15_000;
const debounceMs = 200;
const retryMs = { first: 1_000, last: 600_000 } as const;

export class WitnessList {
  readonly #ports: WitnessListPorts;
  readonly #record: PersistedRecord<readonly Witness[]>;
  /** The list on disk. Undefined until the first write (E7). */
  #stored: readonly Witness[] | undefined;
  /** The machines that have left since the last write. */
  readonly #left = new Set<NodeId>();
  readonly #deadSince = new Map<NodeId, Instant>();
  /** Updates run one at a time. */
  #updating: Promise<unknown> = Promise.resolve();
  #retryMs: number = retryMs.first;
  #surveyAt: Instant = 0;
  #wakeAt: Instant = Infinity;
  #cancel = (): void => {};
  #isOpen = false;
  #updated = (): void => {};

  constructor(ports: WitnessListPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "witnesses",
      schema: witnessListSchema,
      subject: "witness list",
    });
    ports.membership.listen((event) => this.#onEvent(event));
    ports.membership.newcomer.admitOnlyIf(() => this.#inTurn(() => this.#update(true)));
    ports.keyring.listen(() => this.#wakeIn(debounceMs));
  }

  /** Call before the node responds to others. */
  async load(): Promise<void> {
    this.#stored = await this.#record.read();
  }

  start(): void {
    this.#isOpen = true;
    this.#wakeIn(debounceMs);
  }

  close(): void {
    this.#isOpen = false;
    this.#cancel();
    this.#record.close();
  }

  /** Registers the function to call after each update of the list, or of its dead machines. */
  onUpdate(listener: () => void): void {
    this.#updated = listener;
  }

  /** Returns the list to send to other nodes. Only a durable list is sent, because they act on it. */
  stored(): readonly Witness[] | undefined {
    return this.#stored?.filter(({ id }) => !this.isGone(id));
  }

  /** Returns the listed machines that are dead. */
  absent(): readonly Witness[] {
    return (this.stored() ?? []).filter(({ id }) => this.#deadSince.has(id));
  }

  /** Returns the machines, listed or not, whose agents have stopped and left their containers running. */
  stopped(): readonly Pick<Witness, "id" | "name">[] {
    const members = this.#ports.membership.knownNodes();
    return members.filter(isAgentStopped).map(({ id, name }) => ({ id, name }));
  }

  /** Returns the listed machines that the member list has dropped, unless they are confirmed to be off. */
  dropped(): readonly Witness[] {
    const { discovery } = this.#ports;
    const known = new Set(discovery.sample().map(({ id }) => id));
    return this.absent().filter(({ id }) => !known.has(id) && !discovery.isOff(id));
  }

  /** Returns this node's list plus `members`, which stands for the list of a node that has none. */
  assumed(members: readonly MemberRecord[]): readonly Witness[] {
    const entries = members.flatMap(({ id, name, status }) =>
      status === "left" ? [] : ({ id, name, state: "member" } as const),
    );
    return [...new Map([...entries, ...(this.stored() ?? [])].map((one) => [one.id, one])).values()];
  }

  survey(key: string, reserve?: Reservation): WitnessSurvey {
    return new WitnessSurvey(this.#ports.peers, key, (id) => this.isGone(id), reserve);
  }

  /** Returns the name of a machine, even a retired one, or its ID if this node has never met it. */
  nameOf(id: NodeId): string {
    return this.#ports.membership.knownNodes().find((one) => one.id === id)?.name ?? id;
  }

  /** Returns whether a machine has left the fleet or was forgotten. */
  isGone(id: NodeId): boolean {
    const { keyring, membership, peers } = this.#ports;
    if (id === peers.self) return false;
    return keyring.isForgotten(id) || this.#left.has(id) || membership.record(id)?.status === "left";
  }

  #onEvent(event: MembershipEvent): void {
    if (!("member" in event)) return;
    const { id } = event.member;
    const state = this.#stored?.find((entry) => entry.id === id)?.state;
    if (event.kind === "member-left" && state !== undefined) this.#left.add(id);
    if (event.kind === "member-joined") this.#left.delete(id);
    if (event.kind === "member-updated" && state === "member") return;
    // A machine outside the list may be a witness that a change has been waiting for.
    if (event.kind === "member-joined" || event.kind === "member-left") this.#retrySoon();
    this.#wakeIn(debounceMs);
  }

  #retrySoon(): void {
    this.#retryMs = retryMs.first;
    this.#surveyAt = Math.min(this.#surveyAt, this.#ports.clock.now() + retryMs.first);
  }

  #wakeIn(delayMs: number): void {
    const { clock } = this.#ports;
    const at = clock.now() + delayMs;
    if (!this.#isOpen || at >= this.#wakeAt) return;
    this.#cancel();
    this.#wakeAt = at;
    this.#cancel = clock.at(at, () => {
      this.#wakeAt = Infinity;
      void this.#inTurn(() => this.#update(false));
    });
  }

  #inTurn(update: () => Promise<boolean>): Promise<boolean> {
    const result = this.#updating.then(update).catch((error: unknown) => {
      this.#ports.logger.debug("failed to save the witness list; retrying", { error: String(error) });
      this.#wakeIn(retryMs.first);
      return false;
    });
    this.#updating = result;
    return result;
  }

  /** Brings the list up to date. Returns true if a survey ran, and found a quorum around this node. */
  async #update(mustSurvey: boolean): Promise<boolean> {
    const { clock, discovery, membership, peers } = this.#ports;
    const owner = { id: peers.self, isNew: membership.newcomer.isNew };
    const members = discovery.sample().filter(({ id }) => !this.isGone(id));
    // Without a list, an older node goes by its member list, which may have machines that were replaced long ago.
    const isUnlisted = this.#stored === undefined && !owner.isNew;
    const seen = members.filter(({ id, status }) => status === "alive" || id === owner.id);
    let list = isUnlisted ? firstList(owner.id, members) : withSeen(owner, this.stored() ?? [], seen);
    const dead = this.#trackDeaths(list, members);
    const isComplete = membership.isSettled && this.#deadSince.size === 0;
    if (!isUnlisted || isComplete) await this.#save(list);

    const isWaiting = (): boolean => this.#stored === undefined || isUnsettled(list, dead);
    let isAdmitted = false;
    if (mustSurvey || (isWaiting() && membership.isSettled && clock.now() >= this.#surveyAt)) {
      const survey = await this.#surveyNeighbours(list, members);
      isAdmitted = mayAdmit(survey.result(this.assumed(members), discovery.isOff), owner.id);
      const result = survey.result(list);
      if (this.#stored !== undefined) list = afterSurvey(owner, list, result, dead);
      for (const { id } of list)
        if (result.has(id)) this.#deadSince.delete(id);
        else if (!this.#deadSince.has(id)) this.#deadSince.set(id, clock.now());
      this.#surveyAt = clock.now() + this.#retryMs;
      this.#retryMs = Math.min(2 * this.#retryMs, retryMs.last);
      if (this.#stored !== undefined || isAdmitted) await this.#save(list);
    }
    if (isWaiting()) this.#wakeIn(Math.max(retryMs.first, this.#surveyAt - clock.now()));
    for (const [id, since] of this.#deadSince)
      if (!dead.has(id)) this.#wakeIn(Math.max(debounceMs, since + retireAfterMs - clock.now()));
    this.#updated();
    return isAdmitted;
  }

  /** Returns the listed machines that have been dead for `retireAfterMs`. */
  #trackDeaths(list: readonly Witness[], members: readonly MemberRecord[]): ReadonlySet<NodeId> {
    const { clock, discovery } = this.#ports;
    const listed = new Set(list.map(({ id }) => id));
    const known = new Map(members.map((member) => [member.id, member]));
    for (const id of this.#deadSince.keys()) if (!listed.has(id)) this.#deadSince.delete(id);
    for (const id of listed) {
      const member = known.get(id);
      // A machine outside a partial view keeps the result of the last survey.
      if (member === undefined && discovery.isPartial) continue;
      if (member !== undefined && isUp(member)) this.#deadSince.delete(id);
      else if (!this.#deadSince.has(id)) this.#deadSince.set(id, clock.now());
    }
    const due = [...this.#deadSince].filter(([, since]) => since + retireAfterMs <= clock.now());
    return new Set(due.map(([id]) => id));
  }

  /** Asks the listed machines and the nearest live ones, and then the machines that those list. */
  async #surveyNeighbours(
    list: readonly Witness[],
    members: readonly MemberRecord[],
  ): Promise<WitnessSurvey> {
    const { self } = this.#ports.peers;
    const dead = new Set(members.flatMap((member) => (isUp(member) ? [] : member.id)));
    const live = (nodes: readonly { readonly id: NodeId }[]): NodeId[] =>
      nodes.flatMap(({ id }) => (dead.has(id) ? [] : id));
    const ring = clockwise(self, members.filter(isUp));
    const survey = this.survey(self);
    await survey.ask([self, ...live([...list, ...ring.slice(0, reach), ...ring.slice(-reach)])]);
    await survey.ask(live(survey.listed()));
    return survey;
  }

  async #save(list: readonly Witness[]): Promise<void> {
    if (!this.#isOpen || JSON.stringify(list) === JSON.stringify(this.#stored)) return;
    await this.#record.save(list);
    const listed = new Set(list.map(({ id }) => id));
    for (const { id, name } of this.stored() ?? [])
      if (!listed.has(id) && this.#deadSince.has(id))
        this.#ports.logger.info("a dead machine no longer counts as a witness", { member: name });
    for (const id of this.#left.difference(listed)) this.#left.delete(id);
    this.#stored = list;
    this.#retrySoon();
  }
}

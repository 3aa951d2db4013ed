/** The driver of the routing core. Routing has its own turn, so that a slow disk does not delay lookups. */
import { createRng } from "../../../core/rng.ts";
import { RoutingMachine } from "../../../core/routing/machine.ts";
import type {
  Contact,
  Found,
  Message,
  QueryOrder,
  QueryResult,
  RoutingEffect,
  RoutingInput,
  Saved,
  Search,
} from "../../../core/routing/protocol.ts";
import { emptyResult } from "../../../core/routing/results.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { isRelayed } from "../../../model/fleet/relayed-address.ts";
import type { NodeId } from "../../../model/ids.ts";
import { datagramBytesMax, type Transport } from "../../../ports/transport.ts";
import { decodeRouting, encodeRouting, savedRoutingSchema } from "../../../wire/membership/routing.ts";
import type { Keyring } from "../../identity/keyring.ts";
import { MachineLane } from "../../turn/machine-lane.ts";
import { PersistedRecord } from "../../turn/persisted-record.ts";
import { Turn, type TurnPorts } from "../../turn/turn.ts";
import { datagramChannel, type Membership } from "../membership/membership.ts";
import { memoize } from "../membership/memoize.ts";

const leewayCacheMs = 100;
const waitingMax = 4_096;

/** The effect that ends a lookup or a query. A lookup fails without `found`. */
type Outcome = { readonly found?: Found | undefined; readonly result?: QueryResult | undefined };
const failed: Outcome = { result: { ...emptyResult, missed: 1 } };

export interface RoutingPorts extends TurnPorts {
  readonly transport: Transport;
  readonly membership: Membership;
  readonly keyring: Pick<Keyring, "isForgotten">;
}

export interface RoutingOptions {
  readonly id: NodeId;
  readonly viewSize: number;
  readonly seed: number;
}

type Evaluate = (task: Uint8Array, members: readonly MemberRecord[]) => Promise<QueryResult>;

export class Routing {
  readonly machine: RoutingMachine;
  readonly #ports: RoutingPorts;
  readonly #evaluate: Evaluate;
  readonly #turn: Turn;
  readonly #lane: MachineLane<RoutingInput, RoutingEffect>;
  readonly #saved: PersistedRecord<Saved>;
  readonly #waiting = new Map<number, (outcome: Outcome) => void>();
  #nextTicket = 0;
  #isClosed = false;

  constructor(ports: RoutingPorts, { id, viewSize, seed }: RoutingOptions, evaluate: Evaluate) {
    const { membership, clock } = ports;
    this.#ports = ports;
    this.#evaluate = evaluate;
    const view = {
      self: () => ({ id, addresses: membership.record(id)?.addresses ?? [] }),
      leafSet: () => membership.leafSet(),
      isSettled: () => membership.isSettled,
      leewayMs: memoize(
        () => [Math.floor(clock.now() / leewayCacheMs)],
        () => membership.leewayMs(),
      ),
    };
    this.machine = new RoutingMachine(view, viewSize, createRng(seed));
    this.#saved = new PersistedRecord<Saved>(ports, {
      key: "routing",
      schema: savedRoutingSchema,
      subject: "routing state",
    });
    this.#turn = new Turn(ports);
    this.#lane = new MachineLane<RoutingInput, RoutingEffect>(
      { turn: this.#turn, clock },
      {
        machine: this.machine,
        timeout: { kind: "timeout" },
        work: (effect) => ({ kind: "do", run: () => this.#run(effect) }),
      },
    );
  }

  async start(): Promise<void> {
    this.#lane.feed({ kind: "start", saved: await this.#saved.read() });
    this.#ports.membership.listen(({ kind }) => {
      if (kind !== "member-updated") this.#lane.feed({ kind: "leaf-set-changed" });
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#lane.close();
    this.#saved.close();
    for (const resolve of this.#waiting.values()) resolve(failed);
  }

  async request(
    input: { kind: "lookup"; search: Search } | ({ kind: "query" } & QueryOrder),
  ): Promise<Outcome> {
    if (this.#isClosed || this.#waiting.size >= waitingMax) return failed;
    const ticket = this.#nextTicket++;
    this.#lane.feed({ ...input, ticket });
    return new Promise((resolve) => void this.#waiting.set(ticket, resolve));
  }

  receive(from: string, payload: Uint8Array): void {
    if (this.#turn.isFull) return;
    try {
      const message = decodeRouting(payload);
      if (!this.#ports.keyring.isForgotten(message.from.id)) this.#lane.feed({ kind: "message", message });
    } catch (error) {
      this.#ports.membership.rejections.note(from, "routing", error);
    }
  }

  #run(effect: RoutingEffect): void {
    switch (effect.kind) {
      case "send":
        return this.#send(effect.to, effect.message);
      case "introduce":
        return this.#ports.membership.introduce(effect.members);
      case "save":
        return this.#saved.saveInBackground(() => effect.saved);
      case "looked-up":
      case "queried":
        this.#waiting.get(effect.ticket)?.(effect);
        return void this.#waiting.delete(effect.ticket);
      case "evaluate":
        // A task that this node cannot read gets no result, so its range counts as missed.
        return void this.#evaluate(effect.body, effect.members).then(
          (result) => this.#lane.feed({ kind: "evaluated", ticket: effect.ticket, result }),
          (error: unknown) => this.#ports.logger.warn("query rejected", { error: String(error) }),
        );
    }
  }

  /** Prefers a datagram, which needs no TLS handshake and leaves no connection open. */
  #send({ id, addresses }: Contact, message: Message): void {
    const { transport, membership, keyring } = this.#ports;
    if (keyring.isForgotten(id)) return;
    const [to, payload] = [{ id, addresses }, encodeRouting(message)];
    const needsConnection = message.isRetry || membership.own.isOutboundOnly || isRelayed(to);
    if (needsConnection || payload.length > datagramBytesMax) transport.post(to, datagramChannel, payload);
    else transport.datagram(addresses[0] ?? "", payload);
  }
}

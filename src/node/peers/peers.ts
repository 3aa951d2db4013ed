/**
 * Typed RPC between nodes. A call to the local node uses the same interface but skips the network and
 * serialization, so callers need no special case.
 *
 * Callers pass timeouts that suit a local network. `Peers` adds time for a node on a high-latency link.
 * Requests and responses are fitted to their schemas before they are sent.
 * A request with a user's change carries that timeout as a deadline (`deadlines.ts`).
 */
import type * as v from "valibot";
import type { NodeId } from "../../model/ids.ts";
import { formatOutdated } from "../../model/fleet/protocol.ts";
import { pause, type Clock } from "../../ports/clock.ts";
import { TransportError, type Duplex, type PeerAddress, type Transport } from "../../ports/transport.ts";
import { checkedAs, decodeAs, encode, decode } from "../../wire/encoding/codec.ts";
import { withTimeout } from "../turn/with-timeout.ts";
import type { AddressCache } from "./address-cache.ts";
import {
  timedRequestSchema,
  timedResponseSchema,
  timingOf,
  timedStreams,
  type RunTime,
} from "../../wire/rpc/deadlines.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { Deadline, DeadlinePassed, NotApplied, PeerClocks } from "./deadlines.ts";
import type { WaitingClient } from "../../api/writes.ts";
import { fitted } from "../../wire/encoding/fit.ts";
import type { Rejections } from "./rejections.ts";

type Handler = (from: NodeId, payload: Uint8Array) => Promise<Uint8Array>;
type StreamHandler = (from: NodeId, header: Uint8Array, stream: Duplex) => void;

export interface PeersPorts {
  readonly transport: Transport & { usesRelay?(to: PeerAddress): boolean };
  readonly clock: Clock;
  /** Present only with a partial view. */
  readonly addresses?: AddressCache | undefined;
  /** The membership module's view of the fleet. */
  readonly fleet: {
    /** Returns a node's addresses. */
    peer(id: NodeId): PeerAddress | undefined;
    /**
     * Returns the time to add to timeouts for a node on a high-latency link. Without `id`, returns the time
     * for the most distant node.
     */
    leewayMs(id?: NodeId): number;
    readonly rejections?: Pick<Rejections, "note">;
  };
}

/** The party on whose behalf this node sends a change. */
export interface Waiter extends WaitingClient {
  /** The time until the deadline of a forwarded request. */
  readonly leftMs?: number;
}

/** Deeply readonly, because sending never modifies a value. */
export type Frozen<T> = T extends Uint8Array
  ? Uint8Array
  : T extends readonly (infer Item)[]
    ? readonly Frozen<Item>[]
    : T extends object
      ? { readonly [Key in keyof T]: Frozen<T[Key]> }
      : T;

/** An RPC method's name, and the schemas of its request and response. */
export interface Method<Request extends v.GenericSchema, Response extends v.GenericSchema> {
  readonly name: string;
  readonly request: Request;
  readonly response: Response;
}

export class Peers {
  readonly #ports: PeersPorts;
  readonly self: NodeId;
  readonly #handlers = new Map<string, Handler>();
  /** Handlers for calls from the local node, which skip serialization. */
  readonly #ownHandlers = new Map<string, (request: unknown, deadline: Deadline) => Promise<unknown>>();
  readonly #streams = new Map<string, StreamHandler>();
  readonly #clocks: PeerClocks;
  readonly #run: number;
  readonly #noDeadline: Deadline;

  /** `run` differs between the runs of an agent. */
  constructor(ports: PeersPorts, options: { readonly self: NodeId; readonly run?: number }) {
    this.#ports = ports;
    this.self = options.self;
    this.#run = options.run ?? 0;
    this.#clocks = new PeerClocks(ports.clock);
    this.#noDeadline = new Deadline(ports.clock, Infinity);
  }

  /**
   * Extra timeout for the node with the highest latency. Add it when waiting for several nodes, or for a node
   * that itself calls other nodes.
   */
  get leewayMs(): number {
    return this.#ports.fleet.leewayMs();
  }

  /** Returns whether a call to this member of the view would now reach it without a relay. */
  isDirect(to: NodeId): boolean {
    const peer = this.#ports.fleet.peer(to);
    return peer !== undefined && this.#ports.transport.usesRelay?.(peer) !== true;
  }

  /** An expired change never reaches `handler`. A handler that waits before it acts checks `deadline` again. */
  handle<Q extends v.GenericSchema, R extends v.GenericSchema>(
    method: Method<Q, R>,
    handler: (
      from: NodeId,
      request: v.InferOutput<Q>,
      deadline: Deadline,
    ) => Promise<Frozen<v.InferInput<R>>> | Frozen<v.InferInput<R>>,
  ): void {
    this.#handlers.set(method.name, async (from, payload) => {
      const fields = this.decoded(from, method, () => decode(payload));
      const request = this.decoded(from, method, () => checkedAs(method.request, fields));
      const timing = timingOf(method.name, request);
      if (timing === "none")
        return encode(fitted(method.response, await handler(from, request, this.#noDeadline)));
      const deadline = timing === "deadline" ? this.#deadlineOf(fields) : this.#noDeadline;
      try {
        deadline.check();
        return this.#withClock(fitted(method.response, await handler(from, request, deadline)));
      } catch (error) {
        if (!(error instanceof DeadlinePassed)) throw error;
        return this.#withClock({ isExpired: true });
      }
    });
    this.#ownHandlers.set(method.name, async (request, deadline) =>
      handler(this.self, checkedAs(method.request, request), deadline),
    );
  }

  /** Returns the result of `read`, which decodes a message from a peer. Logs a rejection, and throws it. */
  decoded<T>(from: NodeId, method: { readonly name: string }, read: () => T): T {
    try {
      return read();
    } catch (error) {
      this.#ports.fleet.rejections?.note(from, method.name, error);
      throw error;
    }
  }

  /** Throws for a request without a deadline. Only an outdated machine outside a partial view gets this far. */
  #deadlineOf(request: unknown): Deadline {
    const { deadline } = checkedAs(timedRequestSchema, request);
    if (deadline === undefined) throw new Error(formatOutdated("the calling machine"));
    return new Deadline(this.#ports.clock, deadline.run === this.#run ? deadline.atMs : -Infinity);
  }

  #withClock(response: unknown): Uint8Array {
    return encode(Object.assign({ clock: { run: this.#run, atMs: this.#ports.clock.now() } }, response));
  }

  handleRaw(name: string, handler: Handler): void {
    this.#handlers.set(name, handler);
  }

  handleStream(name: string, handler: StreamHandler): void {
    this.#streams.set(name, handler);
  }

  /**
   * Rejects with TransportError, or with WireError if the response is invalid. For a change, `mayBeApplied`
   * classifies the error.
   */
  async call<Q extends v.GenericSchema, R extends v.GenericSchema>(
    to: NodeId,
    method: Method<Q, R>,
    request: Frozen<v.InferInput<Q>>,
    timeoutMs: number,
    waiter?: Waiter,
  ): Promise<v.InferOutput<R>> {
    const body = fitted(method.request, request);
    return this.#call(to, method, { body, payload: () => encode(body) }, timeoutMs, waiter);
  }

  /** Sends the same call to several nodes, encoding it once. Returns one promise per node. */
  callEach<Q extends v.GenericSchema, R extends v.GenericSchema>(
    to: readonly NodeId[],
    method: Method<Q, R>,
    request: Frozen<v.InferInput<Q>>,
    timeoutMs: number,
  ): readonly Promise<v.InferOutput<R>>[] {
    let bytes: Uint8Array | undefined;
    const body = fitted(method.request, request);
    const written = { body, payload: () => (bytes ??= encode(body)) };
    return to.map((node) => this.#call(node, method, written, timeoutMs));
  }

  async #call<Q extends v.GenericSchema, R extends v.GenericSchema>(
    to: NodeId,
    method: Method<Q, R>,
    request: { readonly body: unknown; readonly payload: () => Uint8Array },
    timeoutMs: number,
    waiter: Waiter = {},
  ): Promise<v.InferOutput<R>> {
    const { name, response } = method;
    const timing = timingOf(name, request.body);
    try {
      if (to === this.self) {
        if (waiter.isGivenUp !== undefined && (await waiter.isGivenUp())) throw this.#expired(to, timeoutMs);
        const own = await this.#callSelf(name, request.body, timeoutMs, timing === "deadline");
        return checkedAs(response, fitted(response, own));
      }
      const totalMs = timeoutMs + this.#ports.fleet.leewayMs(to);
      if (timing === "none") return decodeAs(response, await this.#send(to, name, request.payload, totalMs));
      if (timing === "clock")
        return checkedAs(response, (await this.#sendTimed(to, name, request.payload, totalMs)).fields);
      return checkedAs(response, await this.#sendChange(to, name, request.body, totalMs, waiter));
    } catch (error) {
      this.#ports.fleet.rejections?.note(to, name, error);
      throw error;
    }
  }

  #send(to: NodeId, name: string, payload: () => Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    return this.#reach(to, timeoutMs, (peer) =>
      this.#ports.transport.call(peer, name, payload(), { timeoutMs }),
    );
  }

  /** Like `#send`, and records the clock reading in the response. */
  async #sendTimed(to: NodeId, name: string, payload: () => Uint8Array, timeoutMs: number) {
    const fields = decode(await this.#send(to, name, payload, timeoutMs));
    const { clock, isExpired = false } = checkedAs(timedResponseSchema, fields);
    this.#clocks.record(to, clock);
    return { fields, isExpired, run: clock.run };
  }

  async #sendChange(
    to: NodeId,
    name: string,
    body: unknown,
    timeoutMs: number,
    waiter: Waiter,
  ): Promise<unknown> {
    const { clock } = this.#ports;
    let startedAt = clock.now();
    if (!this.#clocks.isRecent(to, timeoutMs)) await this.#readClock(to, timeoutMs);
    // The deadline may be too early, for example after a suspension of this node or a restart of the receiver.
    // The refusal has a new reading for the second attempt.
    for (let attempt = 1; attempt <= 2; attempt++) {
      if (waiter.isGivenUp !== undefined && (await waiter.isGivenUp())) break;
      const leftMs = Math.min(timeoutMs, waiter.leftMs ?? Infinity);
      if (leftMs <= 0 || clock.now() >= startedAt + timeoutMs) break;
      startedAt = clock.now();
      const deadline = this.#clocks.after(to, leftMs);
      const payload = () => encode(withDeadline(body, deadline));
      const sending = this.#sendTimed(to, name, payload, timeoutMs);
      const { fields, isExpired } = await this.#failAfterDeadline(to, sending, deadline, leftMs);
      if (!isExpired) return fields;
    }
    throw this.#expired(to, timeoutMs);
  }

  /**
   * A request can outlive its connection, for example in the socket buffer of a paused agent. The error of a
   * broken connection therefore waits until the deadline has passed, or the receiver's run has ended.
   */
  async #failAfterDeadline<T>(
    to: NodeId,
    sending: Promise<T>,
    deadline: RunTime,
    leftMs: number,
  ): Promise<T> {
    const { clock } = this.#ports;
    const endsAt = clock.now() + leftMs;
    try {
      return await sending;
    } catch (error) {
      const isBroken = error instanceof TransportError && error.info.code === "unreachable";
      if (!isBroken || clock.now() >= endsAt) throw error;
      const hasEnded = await this.#sendTimed(to, methods.clock.name, noFields, endsAt - clock.now()).then(
        ({ run }) => run !== deadline.run,
        (cause: unknown) => isRefusedBy(to, cause),
      );
      if (!hasEnded) await pause(clock, endsAt - clock.now());
      throw error;
    }
  }

  async #readClock(to: NodeId, timeoutMs: number): Promise<void> {
    try {
      await this.#sendTimed(to, methods.clock.name, noFields, timeoutMs);
    } catch (cause) {
      if (!(cause instanceof TransportError)) throw cause;
      throw new NotApplied(cause.message, cause.info, { cause });
    }
  }

  #expired(peer: NodeId, timeoutMs: number): NotApplied {
    return new NotApplied("the request expired before it began", { code: "timeout", peer, timeoutMs });
  }

  /** Local calls have a timeout too, so that a stalled disk cannot block the caller forever. */
  async #callSelf(method: string, request: unknown, timeoutMs: number, isChange: boolean): Promise<unknown> {
    const { clock } = this.#ports;
    const handler = this.#ownHandlers.get(method);
    if (handler === undefined) throw new Error(`no such RPC method: ${method}`);
    const info = { code: "timeout", peer: this.self, timeoutMs } as const;
    const timeoutError = () =>
      new TransportError(`this node did not respond within ${Math.round(timeoutMs)} ms`, info);
    if (!isChange) return withTimeout(clock, timeoutMs, handler(request, this.#noDeadline), timeoutError);
    const response = handler(request, new Deadline(clock, clock.now() + timeoutMs));
    return withTimeout(clock, timeoutMs, response, timeoutError).catch((error: unknown) => {
      throw error instanceof DeadlinePassed ? this.#expired(this.self, timeoutMs) : error;
    });
  }

  async open(to: NodeId, name: string, header: unknown, timeoutMs: number): Promise<Duplex> {
    const { transport, fleet } = this.#ports;
    const options = { timeoutMs: timeoutMs + fleet.leewayMs(to) };
    const open = (sent: unknown): Promise<Duplex> =>
      this.#reach(to, options.timeoutMs, (peer) => transport.open(peer, name, encode(sent), options));
    if (!timedStreams.has(name)) return open(header);
    // Always read the clock, because an expired stream gets no second attempt.
    await this.#readClock(to, options.timeoutMs);
    const deadline = this.#clocks.after(to, options.timeoutMs);
    return this.#failAfterDeadline(to, open(withDeadline(header, deadline)), deadline, options.timeoutMs);
  }

  post(to: NodeId, channel: string, message: unknown): void {
    this.postEach([to], channel, message);
  }

  /** Sends the same message to several nodes, encoding it once. */
  postEach(to: readonly NodeId[], channel: string, message: unknown): void {
    const payload = encode(message);
    const { transport, fleet, addresses } = this.#ports;
    const send = (peer: PeerAddress): void => transport.post(peer, channel, payload);
    for (const node of to) {
      const peer = fleet.peer(node);
      if (addresses !== undefined) addresses.post(node, peer, payload.length, send);
      else if (peer !== undefined) send(peer);
    }
  }

  async receive(from: NodeId, method: string, payload: Uint8Array): Promise<Uint8Array> {
    const handler = this.#handlers.get(method);
    if (handler === undefined) throw new Error(`no such RPC method: ${method}`);
    return handler(from, payload);
  }

  receiveStream(from: NodeId, method: string, header: Uint8Array, stream: Duplex): void {
    const handler = this.#streams.get(method);
    const isExpired = timedStreams.has(method) && this.#deadlineOf(decode(header)).leftMs <= 0;
    if (handler === undefined || isExpired) stream.abort();
    else handler(from, header, stream);
  }

  /** Calls `use` with a node's addresses. A lookup outside a partial view gets `timeoutMs` of its own. */
  #reach<T>(to: NodeId, timeoutMs: number, use: (peer: PeerAddress) => Promise<T>): Promise<T> {
    const { fleet, addresses, clock } = this.#ports;
    const unreachable = (why: string) =>
      new TransportError(`node ${to.slice(0, 8)} ${why}`, { code: "unreachable", peer: to });
    const attempt = (peer: PeerAddress | undefined): Promise<T> => {
      if (peer === undefined) throw unreachable("is not a known member of the fleet");
      if (addresses === undefined) return use(peer);
      return use(peer).catch((error: unknown) => {
        if (error instanceof TransportError && "peer" in error.info && error.info.code !== "remote")
          addresses.callFailed(to);
        throw error;
      });
    };
    const known = fleet.peer(to) ?? addresses?.get(to);
    if (known !== undefined || addresses === undefined) return attempt(known);
    return withTimeout(clock, timeoutMs, addresses.locate(to), () =>
      unreachable("was not found in time"),
    ).then(attempt);
  }
}

function noFields(): Uint8Array {
  return encode({});
}

/** A refusal by a relay says nothing about the node behind it. */
function isRefusedBy(node: NodeId, error: unknown): boolean {
  return error instanceof TransportError && error.info.code === "refused" && error.info.peer === node;
}

function withDeadline(request: unknown, deadline: RunTime): unknown {
  return Object.assign({}, request, { deadline });
}

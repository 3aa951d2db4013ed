/**
 * All outgoing traffic to one peer: dials the connection and sends on it.
 *
 * A connection that is unresponsive for about a second gets no new requests. Pending requests keep waiting on
 * it, and new requests use a new connection. While the peer's machine is unresponsive, UDP probes ("knocks")
 * detect when the machine is back. A pending TCP connect would notice that late, because SYN retransmissions
 * back off exponentially.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { Address, Duplex } from "../../../ports/transport.ts";
import { ClientSession, postQueueBytesMax, type PendingResponse } from "./client-session.ts";
import type { Connection } from "./connection.ts";
import { DialRound } from "./dial-round.ts";
import type { DialEvents, DialFailure } from "./dial.ts";
import { brokenError, closedError, dialError } from "./errors.ts";
import { frameTypes } from "./frames.ts";
import { timedRequest } from "./timed-request.ts";

export interface PeerLinkPorts {
  dial(address: Address, events: DialEvents): () => void;
  knock(addresses: readonly Address[]): void;
}

/** A machine counts as unresponsive if dialling takes longer than this. */
const overdueMs = 1_000;
/** Posts wait about a second for a connection. A stall of this process, however long, counts as one tick. */
const postTicksMax = 20;
const postTickMs = 50;
const knockMs = 200;
/** Redial interval if knocks get no response, because UDP may be filtered. */
const silentRedialMs = 10_000;
const backoffMinMs = 50;
const backoffMaxMs = 1_000;
const idleMs = 60_000;
const quietStreamMs = 4_000;

interface Waiter {
  begin(session: ClientSession): void;
  fail(failure: DialFailure): void;
}

export class PeerLink {
  readonly #ports: PeerLinkPorts;
  readonly #peer: NodeId;
  #addresses: readonly Address[] = [];
  #session: ClientSession | undefined;
  readonly #unresponsiveSessions = new Set<ClientSession>();
  readonly #rounds = new Set<DialRound>();
  readonly #waiters = new Set<Waiter>();
  #posts: { readonly channel: string; readonly payload: Uint8Array }[] = [];
  #postBytes = 0;
  #postExpiry: ReturnType<typeof setInterval> | undefined;
  #isUnresponsive = false;
  #overdue: ReturnType<typeof setTimeout> | undefined;
  #knocking: ReturnType<typeof setTimeout> | undefined;
  #lastDialMs = -Infinity;
  #failedAtMs = -Infinity;
  #backoffMs = 0;
  #usedAtMs = performance.now();
  #isClosed = false;

  constructor(ports: PeerLinkPorts, peer: NodeId) {
    this.#ports = ports;
    this.#peer = peer;
  }

  /**
   * Sends a post (a one-way message). The post is dropped if the queue is full, the peer's machine is
   * unresponsive, or dialling is in backoff.
   */
  post(addresses: readonly Address[], channel: string, payload: Uint8Array): void {
    this.#use(addresses);
    if (this.#session !== undefined) {
      this.#session.post(channel, payload);
      return;
    }
    if (this.#isUnresponsive) {
      this.#knockSoon();
      return;
    }
    if (this.#rounds.size === 0 && performance.now() - this.#failedAtMs < this.#backoffMs) return;
    if (this.#postBytes + payload.byteLength <= postQueueBytesMax || this.#posts.length === 0) {
      this.#posts.push({ channel, payload });
      this.#postBytes += payload.byteLength;
    }
    let ticks = 0;
    this.#postExpiry ??= setInterval(() => {
      if (++ticks === postTicksMax) this.#dropPosts();
    }, postTickMs);
    this.#dial();
  }

  call(
    addresses: readonly Address[],
    method: string,
    payload: Uint8Array,
    timeoutMs: number,
  ): Promise<Uint8Array> {
    return this.#request<Uint8Array>(addresses, timeoutMs, (session, response) =>
      session.call(method, payload, response),
    );
  }

  open(
    addresses: readonly Address[],
    method: string,
    header: Uint8Array,
    timeoutMs: number,
  ): Promise<Duplex> {
    return this.#request<Duplex>(addresses, timeoutMs, (session, response) =>
      session.open(method, header, response),
    );
  }

  /** Called when other traffic shows that the peer is up. */
  markAlive(): void {
    if (!this.#isUnresponsive) return;
    this.#isUnresponsive = false;
    clearTimeout(this.#knocking);
    this.#knocking = undefined;
    if (this.#waiters.size > 0 || performance.now() - this.#usedAtMs < overdueMs) this.#dial();
  }

  /** Periodic cleanup, called every few seconds. Returns true if the link can be discarded. */
  sweep(nowMs: number): boolean {
    const session = this.#session;
    if (session !== undefined) {
      if (session.hasStreams && nowMs - session.connection.receivedAtMs > quietStreamMs)
        session.connection.check();
      if (!session.isBusy && nowMs - session.connection.usedAtMs > idleMs) session.connection.close("idle");
    }
    for (const old of this.#unresponsiveSessions) if (!old.isBusy) old.connection.close("replaced");
    const isIdle =
      this.#session === undefined &&
      this.#rounds.size + this.#unresponsiveSessions.size + this.#waiters.size === 0;
    return isIdle && nowMs - this.#usedAtMs > idleMs;
  }

  close(): void {
    this.#isClosed = true;
    this.#dropPosts();
    clearTimeout(this.#overdue);
    clearTimeout(this.#knocking);
    for (const round of this.#rounds) round.cancel();
    this.#rounds.clear();
    const sessions =
      this.#session === undefined
        ? [...this.#unresponsiveSessions]
        : [this.#session, ...this.#unresponsiveSessions];
    for (const session of sessions) {
      session.fail(closedError());
      session.connection.close("the transport is closed, because this agent is shutting down");
    }
    this.#failWaiters({
      kind: "unreachable",
      detail: "the transport is closed, because this agent is shutting down",
    });
  }

  #use(addresses: readonly Address[]): void {
    this.#usedAtMs = performance.now();
    this.#addresses = addresses;
  }

  #request<T>(
    addresses: readonly Address[],
    timeoutMs: number,
    request: (session: ClientSession, response: PendingResponse<T>) => () => void,
  ): Promise<T> {
    this.#use(addresses);
    return timedRequest<T>(this.#peer, timeoutMs, (response) => {
      if (this.#session !== undefined) return request(this.#session, response);
      if (addresses.length === 0) {
        response.reject(dialError(this.#peer, { kind: "unreachable", detail: "no address is known" }));
        return () => undefined;
      }
      let forget: () => void = () => void this.#waiters.delete(waiter);
      const waiter: Waiter = {
        begin: (session) => {
          forget = request(session, response);
        },
        fail: (failure) => response.reject(this.#isClosed ? closedError() : dialError(this.#peer, failure)),
      };
      this.#waiters.add(waiter);
      if (this.#isUnresponsive) this.#knockSoon();
      else this.#dial();
      return () => forget();
    });
  }

  #dial(): void {
    if (this.#isClosed || this.#session !== undefined) return;
    if (this.#rounds.size > 0 && performance.now() - this.#lastDialMs < overdueMs) return;
    this.#lastDialMs = performance.now();
    const round: DialRound = new DialRound(
      {
        dial: (address, events) => this.#ports.dial(address, events),
        connected: (connection) => this.#adopt(connection),
        failed: (failure) => this.#roundFailed(round, failure),
      },
      this.#addresses,
    );
    this.#rounds.add(round);
    clearTimeout(this.#overdue);
    this.#overdue = setTimeout(() => this.#markUnresponsive(), overdueMs);
    round.start();
  }

  #adopt(connection: Connection): void {
    for (const round of this.#rounds) round.cancel();
    this.#rounds.clear();
    clearTimeout(this.#overdue);
    clearTimeout(this.#knocking);
    this.#knocking = undefined;
    this.#isUnresponsive = false;
    this.#backoffMs = 0;
    const session = new ClientSession(connection, this.#peer);
    this.#session = session;
    connection.setHandlers({
      message: (message) => session.message(message),
      silent: () => this.#setAside(session),
      awake: () => this.#reuse(session),
      closed: (reason) => this.#lost(session, reason),
    });
    connection.send("urgent", frameTypes.bind, 0, new Uint8Array());
    this.#sendWaiting(session);
  }

  #sendWaiting(session: ClientSession): void {
    for (const { channel, payload } of this.#posts) session.post(channel, payload);
    this.#dropPosts();
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const waiter of waiters) waiter.begin(session);
  }

  #setAside(session: ClientSession): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.#unresponsiveSessions.add(session);
  }

  /** Reuses a connection that responds again, unless a newer one has replaced it. */
  #reuse(session: ClientSession): void {
    if (this.#session !== undefined || !this.#unresponsiveSessions.delete(session)) return;
    this.#session = session;
    this.#isUnresponsive = false;
    for (const round of this.#rounds) round.cancel();
    this.#rounds.clear();
    clearTimeout(this.#overdue);
    this.#sendWaiting(session);
  }

  #lost(session: ClientSession, reason: string): void {
    if (this.#session === session) this.#session = undefined;
    this.#unresponsiveSessions.delete(session);
    session.fail(brokenError(this.#peer, reason));
  }

  #roundFailed(round: DialRound, failure: DialFailure): void {
    this.#rounds.delete(round);
    if (this.#rounds.size > 0) return;
    clearTimeout(this.#overdue);
    this.#failedAtMs = performance.now();
    this.#backoffMs = Math.min(backoffMaxMs, Math.max(backoffMinMs, this.#backoffMs * 2));
    this.#dropPosts();
    // Any failure other than `unreachable` is a reply from the peer's machine, so the machine is responsive.
    if (failure.kind !== "unreachable") this.#isUnresponsive = false;
    this.#failWaiters(failure);
  }

  #markUnresponsive(): void {
    if (this.#session !== undefined) return;
    this.#isUnresponsive = true;
    this.#knockSoon();
  }

  /** Sends knocks periodically while requests are waiting. */
  #knockSoon(): void {
    if (this.#knocking !== undefined || this.#isClosed) return;
    this.#ports.knock(this.#addresses);
    if (performance.now() - this.#lastDialMs > silentRedialMs) this.#dial();
    this.#knocking = setTimeout(() => {
      this.#knocking = undefined;
      if (this.#isUnresponsive && this.#waiters.size > 0) this.#knockSoon();
    }, knockMs);
  }

  #dropPosts(): void {
    clearInterval(this.#postExpiry);
    this.#postExpiry = undefined;
    this.#posts = [];
    this.#postBytes = 0;
  }

  #failWaiters(failure: DialFailure): void {
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const waiter of waiters) waiter.fail(failure);
  }
}

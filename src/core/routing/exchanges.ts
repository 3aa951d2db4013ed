/** Requests with retries, timers and pending effects, which all parts of the routing core share. */
import type { Instant } from "../machine.ts";
import type { Contact, Message, Neighbourhood, Request, Response, RoutingEffect } from "./protocol.ts";

const datagramTimeoutMs = 120;
/** A retry gets this many times longer, because it may need a TLS handshake. */
const retryFactor = 3;
const pollIntervalMs = 500;

export class Exchanges {
  now: Instant = 0;
  readonly effects: RoutingEffect[] = [];
  readonly #view: Neighbourhood;
  readonly #onSilent: (contact: Contact) => void;
  readonly #timers = new Set<{ readonly at: Instant; readonly run: () => void }>();
  readonly #pending = new Map<number, (from: Contact, response: Response) => void>();
  #sequence: number;

  constructor(view: Neighbourhood, firstSequence: number, onSilent: (contact: Contact) => void) {
    this.#view = view;
    this.#sequence = firstSequence;
    this.#onSilent = onSilent;
  }

  /** The time in which a live node normally responds. */
  get timeoutMs(): number {
    return datagramTimeoutMs + this.#view.leewayMs();
  }

  /** Starts a timer, and returns the function that cancels it. */
  after(delayMs: number, run: () => void): () => void {
    const timer = { at: this.now + delayMs, run };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  deadline(): Instant | undefined {
    let first: Instant | undefined;
    for (const { at } of this.#timers) first = Math.min(at, first ?? at);
    return first;
  }

  runTimers(): void {
    for (const timer of this.#timers) if (timer.at <= this.now && this.#timers.delete(timer)) timer.run();
  }

  /**
   * Sends a request, and calls `done` once: with undefined if the retry gets no response either. `onRetry`
   * lets the caller try another node meanwhile. A node that responds with `working` is polled.
   */
  request(to: Contact, body: Request, done: (response?: Response) => void, onRetry?: () => void): () => void {
    const [sequence, timeoutMs] = [this.#sequence++, this.timeoutMs];
    let cancelTimer: () => void;
    const cancel = (): void => {
      cancelTimer();
      this.#pending.delete(sequence);
    };
    const giveUp = (): void => {
      cancel();
      this.#onSilent(to);
      done();
    };
    const attempt = (first: Request): void => {
      this.reply({ from: to, sequence, isRetry: false }, first);
      cancelTimer = this.after(timeoutMs, () => {
        this.reply({ from: to, sequence, isRetry: true }, body);
        cancelTimer = this.after(retryFactor * timeoutMs, giveUp);
        onRetry?.();
      });
    };
    this.#pending.set(sequence, (from, response) => {
      // Another node may have taken over the address.
      if (from.id !== to.id) return;
      cancelTimer();
      if (response.kind === "working")
        cancelTimer = this.after(pollIntervalMs, () => attempt({ kind: "poll" }));
      else if (this.#pending.delete(sequence)) done(response);
    });
    attempt(body);
    return cancel;
  }

  reply({ from: to, sequence, isRetry }: Omit<Message, "body">, body: Message["body"]): void {
    this.effects.push({ kind: "send", to, message: { from: this.#view.self(), sequence, isRetry, body } });
  }

  receive({ from, sequence }: Message, response: Response): void {
    this.#pending.get(sequence)?.(from, response);
  }
}

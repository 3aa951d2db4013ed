/** Keeps the fleet's state up to date for the full-screen and line-oriented dashboards. */
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/watch-fleet.ts";
import type { SelfView } from "../../../model/rights/caller.ts";
import type { WatchKind } from "../../../model/watch.ts";
import type { Asking } from "../asking.ts";
import { IngressPoller } from "../entrance-readings.ts";
import { eventsKeptMax, networkEveryMs, DashboardState } from "../picture/picture.ts";
import { viewModelOf } from "../picture/sight.ts";
import type { Fleet } from "./state.ts";

export interface Subject extends Asking {
  readonly self: SelfView;
}

const gatherMs = 50;
/** The pause after a redraw, as a multiple of the redraw's duration. It limits CPU usage on a large fleet. */
const restFactor = 20;

export class Watching {
  readonly #subject: Subject;
  readonly #state = new DashboardState();
  #self: SelfView;
  #silence: { readonly sinceMs: number; readonly reason: string } | undefined;
  #heardMs = Date.now();

  constructor(subject: Subject) {
    this.#subject = subject;
    this.#self = subject.self;
  }

  fleet(): Fleet {
    const { namespace, aimed } = this.#subject;
    const nowMs = Date.now();
    const silence = this.#silence && {
      forMs: nowMs - this.#silence.sinceMs,
      reason: aimed(this.#silence.reason),
    };
    return {
      viewModel: viewModelOf(this.#state, nowMs),
      stories: this.#state,
      self: this.#self,
      namespace,
      silence,
      aimed,
    };
  }

  /**
   * Watches the fleet, and calls `look` soon after each change and about once per second. Rejects on a
   * permanent error, or if `look` throws.
   */
  async run(kinds: readonly WatchKind[], given: AbortSignal, look: () => void): Promise<void> {
    const { client, namespace } = this.#subject;
    const over = new AbortController();
    const signal = AbortSignal.any([given, over.signal]);
    let timer: Timer | undefined;
    let restMs = gatherMs;
    const changed = (): void => {
      timer ??= setTimeout(() => {
        timer = undefined;
        const beganMs = performance.now();
        try {
          look();
        } catch (error) {
          over.abort(error);
        }
        restMs = Math.min(2_000, Math.max(gatherMs, restFactor * (performance.now() - beganMs)));
      }, restMs);
    };
    const ticks = setInterval(() => this.#silence !== undefined && changed(), 1_000);
    const lines = watchFleet(
      client,
      { kinds, tail: eventsKeptMax, ...(namespace === undefined ? {} : { namespace }) },
      {
        signal,
        onBreak: ({ problem }) => {
          this.#silence = { sinceMs: this.#heardMs, reason: this.#subject.explained(problem).message };
          changed();
        },
        onHeard: () => {
          // Reload the caller's identity, which may differ on the next node.
          if (this.#silence !== undefined)
            client.self().then(
              (self) => (this.#self = self),
              () => {},
            );
          this.#silence = undefined;
        },
      },
    );
    void this.#readNetwork(signal);
    using ingress = new IngressPoller(this.#subject, (line) => this.#state.take(line));
    try {
      for await (const line of lines) {
        this.#state.take(line);
        ingress.take(line);
        this.#heardMs = Date.now();
        changed();
      }
      over.signal.throwIfAborted();
    } finally {
      over.abort();
      clearTimeout(timer);
      clearInterval(ticks);
    }
  }

  async #readNetwork(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#silence === undefined)
        this.#state.take({ network: await this.#subject.client.network("fleet").catch(() => undefined) });
      await sleep(networkEveryMs, signal);
    }
  }
}

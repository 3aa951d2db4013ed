/** Keeps the fleet's state up to date for the full-screen and line-oriented dashboards. */
import { StorePoller } from "../../../client/queries/store-poller.ts";
import { sleep } from "../../../client/sleep.ts";
import { watchFleet } from "../../../client/streams/watch-fleet.ts";
import type { SelfView } from "../../../model/permissions/caller.ts";
import type { WatchKind } from "../../../model/watch/stream.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { DashboardOptions } from "../dashboard-options.ts";
import { IngressPoller } from "../ingress-poller.ts";
import { ApplicationPoller } from "../server/application-poller.ts";
import { eventsKeptMax, networkEveryMs, DashboardState } from "../state/dashboard-state.ts";
import { viewModelOf } from "../state/view-model.ts";
import type { Fleet } from "./state.ts";
import { BackupPoller } from "../backup-poller.ts";

export interface WatchOptions extends DashboardOptions {
  readonly self: SelfView;
}

const debounceMs = 50;
/**
 * The pause after a redraw, as a multiple of the redraw's duration. The pause limits CPU usage on a large
 * fleet.
 */
const pauseFactor = 20;

export class FleetWatcher {
  readonly #options: WatchOptions;
  readonly #state = new DashboardState();
  #self: SelfView;
  #disconnect: { readonly sinceMs: number; readonly reason: string } | undefined;
  #lastEventMs = Date.now();

  constructor(options: WatchOptions) {
    this.#options = options;
    this.#self = options.self;
  }

  fleet(): Fleet {
    const { namespace, aimed: withTarget } = this.#options;
    const nowMs = Date.now();
    const disconnect = this.#disconnect && {
      forMs: nowMs - this.#disconnect.sinceMs,
      reason: withTarget(this.#disconnect.reason),
    };
    return {
      viewModel: viewModelOf(this.#state, nowMs, (namespace ?? this.#self.namespaces) === undefined),
      stories: this.#state,
      self: this.#self,
      namespace,
      silence: disconnect,
      aimed: withTarget,
    };
  }

  /**
   * Watches the fleet, and calls `onChange` soon after each change and about once per second. Rejects on a
   * permanent error, or if `onChange` throws.
   */
  async run(kinds: readonly WatchKind[], callerSignal: AbortSignal, onChange: () => void): Promise<void> {
    const { client, namespace } = this.#options;
    const stopped = new AbortController();
    const signal = AbortSignal.any([callerSignal, stopped.signal]);
    let timer: Timer | undefined;
    let pauseMs = debounceMs;
    const changed = (): void => {
      timer ??= setTimeout(() => {
        timer = undefined;
        const beganMs = performance.now();
        try {
          onChange();
        } catch (error) {
          stopped.abort(error);
        }
        pauseMs = Math.min(2_000, Math.max(debounceMs, pauseFactor * (performance.now() - beganMs)));
      }, pauseMs);
    };
    const ticks = setInterval(() => this.#disconnect !== undefined && changed(), 1_000);
    const lines = watchFleet(
      client,
      { kinds, tail: eventsKeptMax, ...omitUndefined({ namespace }) },
      {
        signal,
        onBreak: ({ problem }) => {
          this.#disconnect = { sinceMs: this.#lastEventMs, reason: this.#options.explained(problem).message };
          changed();
        },
        onReceived: () => {
          // After a reconnect, reload the user's identity and role, because the connection may now go to a
          // different node.
          if (this.#disconnect !== undefined)
            client.self().then(
              (self) => (this.#self = self),
              () => {},
            );
          this.#disconnect = undefined;
        },
      },
    );
    void this.#readNetwork(signal);
    using ingress = new IngressPoller(this.#options, (line) => this.#state.apply(line));
    const backups = new BackupPoller(this.#options, (line) => this.#state.apply(line));
    const stores = new StorePoller(this.#options, (line) => {
      backups.handle(line);
      this.#state.apply(line);
    });
    const applications = new ApplicationPoller(this.#options, (line) => this.#state.apply(line));
    try {
      for await (const line of lines) {
        this.#state.apply(line);
        ingress.handle(line);
        applications.handle(line);
        backups.handle(line);
        stores.handle(line);
        this.#lastEventMs = Date.now();
        changed();
      }
      stopped.signal.throwIfAborted();
    } finally {
      stopped.abort();
      clearTimeout(timer);
      clearInterval(ticks);
    }
  }

  async #readNetwork(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#disconnect === undefined && this.#state.fleetSize === undefined)
        this.#state.apply({ network: await this.#options.client.network("fleet").catch(() => undefined) });
      await sleep(networkEveryMs, signal);
    }
  }
}

/**
 * The terminal dashboard's driver, which connects the pure UI state to the fleet, the terminal and process
 * signals.
 */
import { tagsOfRestart } from "../../../applying/deployments/moved-tags.ts";
import { Interrupted } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { counted } from "../../../format/counting.ts";
import { formatFailure } from "./format-failure.ts";
import { followLog } from "./logs/follow.ts";
import { withBatch } from "./logs/log-keys.ts";
import { frameOf } from "./screens/frame.ts";
import { runShell } from "./shell.ts";
import { firstState, withFleet, type Change, type Effect, type State } from "./state.ts";
import { step } from "./step.ts";
import { Tty, type Device } from "./tty.ts";
import { FleetWatcher, type WatchOptions } from "./fleet-watcher.ts";

export interface ScreenOptions extends WatchOptions {
  readonly device: Device;
  readonly hasColour: boolean;
  readonly signal: AbortSignal;
}

/** How long a notice replaces the key hints. An error stays until a key is pressed. */
const noticeMs = 5_000;

/** Runs the dashboard until it quits. The terminal is always restored, even after an error. */
export async function runTerminalDashboard(options: ScreenOptions): Promise<void> {
  await new View(options).run();
}

class View {
  readonly #options: ScreenOptions;
  readonly #watching: FleetWatcher;
  readonly #tty: Tty;
  readonly #stopped = new AbortController();
  readonly #ended = Promise.withResolvers<void>();
  #state: State;
  #logStream: AbortController | undefined;

  constructor(options: ScreenOptions) {
    const { device } = options;
    this.#options = options;
    this.#watching = new FleetWatcher(options);
    this.#state = firstState(this.#watching.fleet());
    this.#tty = new Tty(
      device,
      {
        frame: (size) => frameOf(this.#state, size),
        onInput: (input) => {
          const { state, effect } = step(this.#state, input, device.size());
          this.#setState(state);
          if (effect !== undefined) this.#runEffect(effect).catch(this.#end);
        },
        end: this.#end,
      },
      options,
    );
  }

  readonly #end = (error?: unknown): void => {
    this.#stopped.abort();
    if (error === undefined || error instanceof Interrupted) this.#ended.resolve();
    else this.#ended.reject(error);
  };

  async run(): Promise<void> {
    const { signal } = this.#options;
    if (signal.aborted) return;
    const quit = (): void => this.#end();
    // An uncaught error closes the dashboard before the stack trace is printed. The trace then appears on the
    // terminal's main screen, where it stays visible.
    const listeners = Object.entries({
      SIGHUP: quit,
      SIGQUIT: quit,
      SIGTSTP: this.#suspend,
      SIGCONT: () => this.#tty.redraw(),
      uncaughtException: this.#end,
      unhandledRejection: this.#end,
    });
    for (const [event, listener] of listeners) process.on(event, listener);
    signal.addEventListener("abort", quit);
    const close = this.#tty.open();
    this.#watching
      .run(["deployment", "node", "event", "usage"], this.#stopped.signal, () =>
        this.#show(withFleet(this.#state, this.#watching.fleet())),
      )
      .catch(this.#end);
    try {
      await this.#ended.promise;
    } finally {
      await close();
      signal.removeEventListener("abort", quit);
      for (const [event, listener] of listeners) process.off(event, listener);
    }
  }

  /**
   * Stops the whole process group, as Ctrl-Z normally does. `kill` returns when the shell resumes the
   * process.
   */
  readonly #suspend = (): void => {
    const stop = (): void => {
      process.off("SIGTSTP", this.#suspend);
      process.kill(0, "SIGTSTP");
      process.on("SIGTSTP", this.#suspend);
    };
    this.#tty.suspend(stop).catch(this.#end);
  };

  #show(state: State): void {
    this.#setState(state);
    this.#tty.draw();
  }

  /** Sets the state, and starts or stops the log stream if the log page's source has changed. */
  #setState(state: State): void {
    const before = this.#state;
    this.#state = state;
    const { notice } = state;
    if (notice !== before.notice && notice?.isBad === false)
      setTimeout(
        () => this.#state.notice === notice && this.#show({ ...this.#state, notice: undefined }),
        noticeMs,
      ).unref();
    const source = state.logs?.source;
    if (source === before.logs?.source) return;
    this.#logStream?.abort();
    if (source === undefined) return;
    this.#logStream = new AbortController();
    followLog(this.#options.client, source, {
      signal: AbortSignal.any([this.#stopped.signal, this.#logStream.signal]),
      onBatch: (news) =>
        this.#show({ ...this.#state, logs: this.#state.logs && withBatch(this.#state.logs, news) }),
    }).catch(this.#end);
  }

  async #runEffect(effect: Effect): Promise<void> {
    const { client, device, aimed: withTarget } = this.#options;
    const showNotice = (text: string, isBad = false): void =>
      this.#show({ ...this.#state, notice: { text, isBad } });
    try {
      switch (effect.kind) {
        case "quit":
          return this.#end();
        case "suspend":
          return this.#suspend();
        case "redraw":
          return this.#tty.redraw();
        case "shell": {
          const code = await runShell(
            { client, device, tty: this.#tty, signal: this.#stopped.signal },
            effect,
          );
          return showNotice(
            code === undefined || code === 0 ? "The shell exited." : `The shell exited with code ${code}.`,
          );
        }
        case "scale":
        case "restart":
          return showNotice(withTarget(await change(client, effect)));
      }
    } catch (error) {
      showNotice(withTarget(formatFailure(error)), true);
    }
  }
}

/**
 * Scales or restarts a deployment, as `muster scale` and `muster restart` do. Resolves with the message to
 * show.
 */
async function change(client: MusterClient, wanted: Change): Promise<string> {
  const { key, label } = wanted;
  if (wanted.kind === "scale") {
    const { desired, notes } = await client.scale(key, wanted.to);
    return [`${label} is scaled to ${counted(desired, "replica")}.`, ...notes].join(" ");
  }
  const { pins } = await tagsOfRestart(client, key, {});
  const { notes } = await client.restart(key, pins);
  return [`${label} is being restarted.`, ...notes].join(" ");
}

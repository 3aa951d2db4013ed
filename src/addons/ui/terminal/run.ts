/**
 * The terminal dashboard's driver, which connects the pure UI state to the fleet, the terminal and process
 * signals.
 */
import { Interrupted } from "../../../client/failures.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { managementNotes } from "../server/deployment-details.ts";
import { sleep } from "../../../client/sleep.ts";
import { listReleases, previewUndo } from "../server/releases.ts";
import { releasesEveryMs } from "../state/release-texts.ts";
import { sendChange } from "./changes.ts";
import { formatFailure } from "./format-failure.ts";
import { followLog } from "./logs/follow.ts";
import { withBatch } from "./logs/log-keys.ts";
import { frameOf } from "./screens/frame.ts";
import { manifestOf } from "./screens/manifest.ts";
import { undoOf } from "./undo.ts";
import { runShell } from "./shell.ts";
import {
  firstState,
  withFleet,
  type Effect,
  type Load,
  type PlanLoad,
  type Releases,
  type State,
} from "./state.ts";
import { step } from "./step.ts";
import { Tty, type Device } from "./tty.ts";
import { FleetWatcher, type WatchOptions } from "./fleet-watcher.ts";
import { undoneVersion } from "../../../client/queries/undone-version.ts";

export interface ScreenOptions extends WatchOptions {
  /** Formats a spec as `muster inspect --manifest` does. */
  readonly yamlOf: (spec: DeploymentSpec) => string;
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
  readonly #tty: Tty;
  readonly #stopped = new AbortController();
  readonly #ended = Promise.withResolvers<void>();
  #state: State;
  #watchStream: AbortController | undefined;
  #logStream: AbortController | undefined;

  constructor(options: ScreenOptions) {
    const { device } = options;
    this.#options = options;
    this.#state = firstState(new FleetWatcher(options).fleet());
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
    this.#watch(this.#options.namespace);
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

  /** Replaces the watch, so that the agent sends only the deployments of this namespace. */
  #watch(namespace: string | undefined): void {
    this.#watchStream?.abort();
    this.#watchStream = new AbortController();
    const signal = AbortSignal.any([this.#stopped.signal, this.#watchStream.signal]);
    const watcher = new FleetWatcher({ ...this.#options, self: this.#state.fleet.self, namespace });
    const show = (): void => {
      if (!signal.aborted) this.#show(withFleet(this.#state, watcher.fleet()));
    };
    show();
    watcher
      .run(["deployment", "node", "event", "usage"], signal, show)
      .catch((error: unknown) => signal.aborted || this.#end(error));
  }

  /** Returns the part of the state that shows the manifest or the rollback prompt. */
  async #load(request: Load | PlanLoad): Promise<Partial<State>> {
    const { client, yamlOf, aimed: withTarget } = this.#options;
    if (request.purpose === "plan") {
      const { target } = request;
      return { prompt: { kind: "undo-release", target, ...(await previewUndo(client, target)) } };
    }
    const view = await client.inspect(request.key);
    if (request.purpose === "manifest")
      return { page: "manifest", firstLine: 0, manifest: manifestOf(request, view.spec, yamlOf) };
    const [note] = await managementNotes(client, request.key);
    const undo = undoOf(request, view, note && withTarget(note));
    const undone = (await undoneVersion(client, view, this.#stopped.signal))?.version;
    return undo.ok ? { prompt: { ...undo.value, undone } } : { notice: { text: undo.error, isBad: true } };
  }

  async #pollReleases({ key }: Releases): Promise<void> {
    const { signal } = this.#stopped;
    const isOpen = (): boolean =>
      !signal.aborted && this.#state.page === "releases" && this.#state.releases?.key === key;
    while (isOpen()) {
      const read = await listReleases(this.#options.client, key).then(
        (list) => ({ list, problem: undefined }),
        (error: unknown) => ({ problem: this.#failure(error).notice?.text }),
      );
      if (isOpen()) this.#show({ ...this.#state, releases: { ...this.#state.releases, key, ...read } });
      await sleep(releasesEveryMs, signal);
    }
  }

  async #listNamespaces(): Promise<void> {
    const listed = await this.#options.client.deployments(undefined).catch(this.#failure);
    const { prompt } = this.#state;
    if (prompt?.kind !== "namespace") return;
    if (!Array.isArray(listed)) return this.#show({ ...this.#state, prompt: undefined, ...listed });
    this.#show({ ...this.#state, prompt: { ...prompt, names: listed.map(({ namespace }) => namespace) } });
  }

  readonly #failure = (error: unknown): Pick<State, "notice"> => ({
    notice: { text: this.#options.aimed(formatFailure(error)), isBad: true },
  });

  #show(state: State): void {
    this.#setState(state);
    this.#tty.draw();
  }

  /** Sets the state, and starts or stops the log stream if the log page's source has changed. */
  #setState(state: State): void {
    const before = this.#state;
    this.#state = state;
    const { notice, releases } = state;
    if (releases !== undefined && releases.key !== before.releases?.key)
      this.#pollReleases(releases).catch(this.#end);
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
        case "watch":
          return this.#watch(effect.namespace);
        case "list-namespaces":
          return await this.#listNamespaces();
        case "load": {
          const loaded = await this.#load(effect).catch(this.#failure);
          if (this.#state.prompt === effect) this.#show({ ...this.#state, prompt: undefined, ...loaded });
          return;
        }
        case "scale":
        case "restart":
        case "undo-release":
        case "undo": {
          const { text, isBad } = await sendChange(this.#options.client, effect);
          return showNotice(withTarget(text), isBad);
        }
      }
    } catch (error) {
      this.#show({ ...this.#state, ...this.#failure(error) });
    }
  }
}

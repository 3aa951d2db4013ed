/**
 * The agent's client for the registry process (registry-child.ts). The process runs while it is in use and
 * briefly afterwards, so that the next pull can reuse its tokens and certificate settings.
 */
import type { Subprocess } from "bun";
import * as v from "valibot";
import { defined } from "../../../model/assert.ts";
import type { PullProgress } from "../../../model/images/image.ts";
import { ImageError } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { ImageFiles, TransferOptions } from "../oci/image-source.ts";
import type { Descriptor } from "../oci/manifest.ts";
import type { ImageReference } from "../oci/reference.ts";
import {
  type Failure,
  type RegistryCommand,
  type PushedImage,
  registryOptionsSchema,
  type RegistryTask,
  type Report,
  reportSchema,
} from "./registry-messages.ts";

export type RegistryOptions = Readonly<v.InferOutput<typeof registryOptionsSchema>>;

/**
 * Access to registries and their mirrors. Methods reject with ImageError, or with a system error from file
 * I/O.
 */
export interface Registries extends ImageFiles {
  /** Resolves a reference to its current digest. */
  digestOf(reference: ImageReference, signal: AbortSignal): Promise<string>;
  /** Uploads the blobs that the registry lacks, then the manifest. */
  push(
    destination: ImageReference,
    image: PushedImage,
    signal: AbortSignal,
    report: (progress: PullProgress) => void,
  ): Promise<void>;
}

export class RegistryProcess {
  readonly #log: Logger;
  readonly #command: readonly string[];
  #child: RegistryChild | undefined;

  /** `command` is the command line that runs `registryMain`. */
  constructor(ports: { readonly log: Logger }, command: readonly string[], options: RegistryOptions) {
    this.#log = ports.log;
    // Parsing drops the options that the process does not need.
    this.#command = [...command, JSON.stringify(v.parse(registryOptionsSchema, options))];
  }

  /**
   * Runs `work`, and starts the registry process first if needed. Rejects with ImageError if the process
   * cannot start, or with the error of `work`.
   */
  async during<T>(work: (registries: Registries) => Promise<T>): Promise<T> {
    if (this.#child === undefined || this.#child.isClosed) this.#child = this.#start();
    const child = this.#child;
    child.join();
    try {
      return await work(child);
    } finally {
      child.leave();
    }
  }

  #start(): RegistryChild {
    try {
      return new RegistryChild(this.#log, this.#command);
    } catch (error) {
      throw failed(`the registry client process cannot be started: ${String(error)}`);
    }
  }
}

type Done = Extract<Report, { readonly kind: "done" }>;

interface PendingCall {
  readonly onBytes?: (bytes: number) => void;
  readonly onProgress?: (progress: PullProgress) => void;
  readonly resolve: (done: Done) => void;
  readonly reject: (error: Error) => void;
}

const stderrLengthMax = 4096;
/** Idle time after which the process exits. */
const idleTimeoutMs = 3_000;
/** Time allowed for the process to start or to cancel a task. On timeout the process is killed. */
const killTimeoutMs = 10_000;

class RegistryChild implements Registries {
  readonly #log: Logger;
  readonly #process: Subprocess<"ignore", "ignore", "pipe">;
  readonly #ready = Promise.withResolvers<void>();
  readonly #pending = new Map<number, PendingCall>();
  readonly #starting: Timer;
  #idleTimer: Timer | undefined;
  #lastId = 0;
  #users = 0;
  #isClosed = false;
  /** The error for all calls after the process has exited. */
  #end: ImageError | undefined;

  constructor(log: Logger, command: readonly string[]) {
    this.#log = log;
    this.#process = Bun.spawn([...command], {
      stdio: ["ignore", "ignore", "pipe"],
      env: environmentOfChild(process.env),
      serialization: "advanced",
      ipc: (message) => this.#onMessage(message),
    });
    this.#starting = setTimeout(() => this.#process.kill("SIGKILL"), killTimeoutMs);
    // Avoid an unhandled rejection if no call is waiting.
    this.#ready.promise.catch(() => {});
    void this.#watch();
  }

  /** Whether the process has exited or was disconnected. If so, the next caller must start a new process. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  join(): void {
    this.#users += 1;
    clearTimeout(this.#idleTimer);
    this.#process.ref();
  }

  leave(): void {
    this.#users -= 1;
    if (this.#users > 0 || this.#isClosed) return;
    // An idle child must not keep the agent alive. The child exits when the agent does.
    this.#process.unref();
    this.#idleTimer = setTimeout(() => {
      this.#isClosed = true;
      this.#process.disconnect();
    }, idleTimeoutMs);
    this.#idleTimer.unref();
  }

  async manifest(
    reference: ImageReference,
    version: string,
    signal: AbortSignal,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }> {
    const { bytes, digest } = await this.#call({ what: "manifest", reference, version }, signal);
    return { bytes: defined(bytes, "the bytes of a manifest"), digest: defined(digest, "its digest") };
  }

  async digestOf(reference: ImageReference, signal: AbortSignal): Promise<string> {
    const { digest } = await this.#call({ what: "digest", reference }, signal);
    return defined(digest, "the digest of a reference");
  }

  async blob(
    reference: ImageReference,
    descriptor: Descriptor,
    path: string,
    { signal, onBytes }: TransferOptions,
  ): Promise<void> {
    await this.#call({ what: "blob", reference, descriptor, path }, signal, { onBytes });
  }

  async push(
    reference: ImageReference,
    image: PushedImage,
    signal: AbortSignal,
    onProgress: (progress: PullProgress) => void,
  ): Promise<void> {
    await this.#call({ what: "push", reference, image }, signal, { onProgress });
  }

  async #call(
    task: RegistryTask,
    signal: AbortSignal,
    onMessage: Pick<PendingCall, "onBytes" | "onProgress"> = {},
  ): Promise<Done> {
    await this.#ready.promise;
    signal.throwIfAborted();
    if (this.#end !== undefined) throw this.#end;
    const id = (this.#lastId += 1);
    const { promise, resolve, reject } = Promise.withResolvers<Done>();
    this.#pending.set(id, { ...onMessage, resolve, reject });
    let stopping: Timer | undefined;
    const stop = (): void => {
      this.#send({ kind: "stop", id });
      stopping = setTimeout(() => this.#process.kill("SIGKILL"), killTimeoutMs);
    };
    signal.addEventListener("abort", stop, { once: true });
    try {
      this.#send({ kind: "do", id, task });
      return await promise;
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      signal.removeEventListener("abort", stop);
      clearTimeout(stopping);
      this.#pending.delete(id);
    }
  }

  #send(order: RegistryCommand): void {
    try {
      this.#process.send(order);
    } catch {
      // The process has exited; `#watch` rejects its pending calls.
    }
  }

  #onMessage(message: unknown): void {
    const parsed = v.safeParse(reportSchema, message);
    if (!parsed.success) {
      // An invalid message means that the child runs another Muster release: the executable was replaced
      // while this agent was running.
      this.#fail(failed("the registry client process is from another version: restart the agent"));
      this.#process.kill("SIGKILL");
      return;
    }
    const report = parsed.output;
    switch (report.kind) {
      case "ready":
        clearTimeout(this.#starting);
        return this.#ready.resolve();
      case "log":
        return this.#log[report.level](report.message, report.fields);
      case "received":
        return this.#pending.get(report.id)?.onBytes?.(report.bytes);
      case "sent":
        return this.#pending.get(report.id)?.onProgress?.(report.progress);
      case "done":
        return this.#pending.get(report.id)?.resolve(report);
      case "failed":
        return this.#pending.get(report.id)?.reject(errorOf(report.failure));
    }
  }

  /** Rejects all pending calls when the process exits. */
  async #watch(): Promise<void> {
    const stderr = (await this.#process.stderr.text()).slice(0, stderrLengthMax).trim();
    const code = await this.#process.exited;
    const status = this.#process.signalCode ?? code;
    this.#fail(failed(`the registry client process exited with ${status}${stderr && `: ${stderr}`}`));
  }

  /** Rejects all pending calls with the first error that occurred. */
  #fail(error: ImageError): void {
    this.#end ??= error;
    this.#isClosed = true;
    clearTimeout(this.#starting);
    clearTimeout(this.#idleTimer);
    this.#ready.reject(this.#end);
    for (const { reject } of this.#pending.values()) reject(this.#end);
  }
}

function failed(detail: string): ImageError {
  return new ImageError(detail, { code: "failed", detail });
}

/**
 * Returns the agent's environment without `MUSTER_*`, which may contain an invite token. The remaining
 * variables are passed on for proxies, CAs and credential helpers.
 */
function environmentOfChild(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith("MUSTER_")));
}

function errorOf({ name, message, info, code }: Failure): Error {
  if (info !== undefined) return new ImageError(message, info);
  return Object.assign(new Error(message), { name }, code === undefined ? {} : { code });
}

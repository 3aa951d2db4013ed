/**
 * The agent's end of the process that speaks to registries (registry-child.ts).
 * It lives while somebody needs it, and a little longer:
 * tokens and what was learned of a registry's certificates are good for the next pull, too.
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
  type Order,
  type PushedImage,
  type registryOptionsSchema,
  type RegistryTask,
  type Report,
  reportSchema,
} from "./registry-messages.ts";

export type RegistryOptions = Readonly<v.InferOutput<typeof registryOptionsSchema>>;

/** Registries and their mirrors, as seen from here. Rejects with ImageError, or with the system's error for a file. */
export interface Registries extends ImageFiles {
  /** What the reference stands for now. */
  digestOf(reference: ImageReference, signal: AbortSignal): Promise<string>;
  /** Sends what the registry does not have, the manifest last. */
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

  /** `command`: the words that lead to `registryMain`. */
  constructor(ports: { readonly log: Logger }, command: readonly string[], options: RegistryOptions) {
    this.#log = ports.log;
    this.#command = [...command, JSON.stringify(options)];
  }

  /** Starts the process where there is none. Rejects with ImageError when it cannot be started, and as `work` does. */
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
      throw failed(`the process that speaks to registries cannot be started: ${String(error)}`);
    }
  }
}

type Done = Extract<Report, { readonly kind: "done" }>;

interface Asked {
  readonly onBytes?: (bytes: number) => void;
  readonly onProgress?: (progress: PullProgress) => void;
  readonly resolve: (done: Done) => void;
  readonly reject: (error: Error) => void;
}

const complaintLengthMax = 4096;
/** After its last user. */
const restMs = 3_000;
/** For its start, and for an end to what it is told to stop. */
const patienceMs = 10_000;

class RegistryChild implements Registries {
  readonly #log: Logger;
  readonly #process: Subprocess<"ignore", "ignore", "pipe">;
  readonly #ready = Promise.withResolvers<void>();
  readonly #asked = new Map<number, Asked>();
  readonly #starting: Timer;
  #resting: Timer | undefined;
  #lastId = 0;
  #users = 0;
  #isClosed = false;
  /** What to say to those who ask a process that is gone. */
  #end: ImageError | undefined;

  constructor(log: Logger, command: readonly string[]) {
    this.#log = log;
    this.#process = Bun.spawn([...command], {
      stdio: ["ignore", "ignore", "pipe"],
      env: environmentOfChild(process.env),
      serialization: "advanced",
      ipc: (message) => this.#hear(message),
    });
    this.#starting = setTimeout(() => this.#process.kill("SIGKILL"), patienceMs);
    // Whoever asks hears of it; nobody may be asking.
    this.#ready.promise.catch(() => {});
    void this.#watch();
  }

  /** Takes no new users any more. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  join(): void {
    this.#users += 1;
    clearTimeout(this.#resting);
    this.#process.ref();
  }

  leave(): void {
    this.#users -= 1;
    if (this.#users > 0 || this.#isClosed) return;
    // It ends with this process, and does not keep it.
    this.#process.unref();
    this.#resting = setTimeout(() => {
      this.#isClosed = true;
      this.#process.disconnect();
    }, restMs);
    this.#resting.unref();
  }

  async manifest(
    reference: ImageReference,
    version: string,
    signal: AbortSignal,
  ): Promise<{ readonly bytes: Uint8Array; readonly digest: string }> {
    const { bytes, digest } = await this.#ask({ what: "manifest", reference, version }, signal);
    return { bytes: defined(bytes, "the bytes of a manifest"), digest: defined(digest, "its digest") };
  }

  async digestOf(reference: ImageReference, signal: AbortSignal): Promise<string> {
    const { digest } = await this.#ask({ what: "digest", reference }, signal);
    return defined(digest, "the digest of a reference");
  }

  async blob(
    reference: ImageReference,
    descriptor: Descriptor,
    path: string,
    { signal, onBytes }: TransferOptions,
  ): Promise<void> {
    await this.#ask({ what: "blob", reference, descriptor, path }, signal, { onBytes });
  }

  async push(
    reference: ImageReference,
    image: PushedImage,
    signal: AbortSignal,
    onProgress: (progress: PullProgress) => void,
  ): Promise<void> {
    await this.#ask({ what: "push", reference, image }, signal, { onProgress });
  }

  async #ask(
    task: RegistryTask,
    signal: AbortSignal,
    hear: Pick<Asked, "onBytes" | "onProgress"> = {},
  ): Promise<Done> {
    await this.#ready.promise;
    signal.throwIfAborted();
    if (this.#end !== undefined) throw this.#end;
    const id = (this.#lastId += 1);
    const { promise, resolve, reject } = Promise.withResolvers<Done>();
    this.#asked.set(id, { ...hear, resolve, reject });
    let stopping: Timer | undefined;
    const stop = (): void => {
      this.#tell({ kind: "stop", id });
      stopping = setTimeout(() => this.#process.kill("SIGKILL"), patienceMs);
    };
    signal.addEventListener("abort", stop, { once: true });
    try {
      this.#tell({ kind: "do", id, task });
      return await promise;
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      signal.removeEventListener("abort", stop);
      clearTimeout(stopping);
      this.#asked.delete(id);
    }
  }

  #tell(order: Order): void {
    try {
      this.#process.send(order);
    } catch {
      // The process is gone, and what was asked of it fails with it (#watch).
    }
  }

  #hear(message: unknown): void {
    const parsed = v.safeParse(reportSchema, message);
    if (!parsed.success) {
      // Its file was replaced while this agent ran.
      this.#fail(failed("the process that speaks to registries is of another version: start the agent anew"));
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
        return this.#asked.get(report.id)?.onBytes?.(report.bytes);
      case "sent":
        return this.#asked.get(report.id)?.onProgress?.(report.progress);
      case "done":
        return this.#asked.get(report.id)?.resolve(report);
      case "failed":
        return this.#asked.get(report.id)?.reject(errorOf(report.failure));
    }
  }

  /** Fails what is still asked when the process ends. */
  async #watch(): Promise<void> {
    const complaint = (await this.#process.stderr.text()).slice(0, complaintLengthMax).trim();
    const code = await this.#process.exited;
    const status = this.#process.signalCode ?? code;
    this.#fail(
      failed(`the process that speaks to registries ended with ${status}${complaint && `: ${complaint}`}`),
    );
  }

  /** The first reason is the one to tell. */
  #fail(error: ImageError): void {
    this.#end ??= error;
    this.#isClosed = true;
    clearTimeout(this.#starting);
    clearTimeout(this.#resting);
    this.#ready.reject(this.#end);
    for (const { reject } of this.#asked.values()) reject(this.#end);
  }
}

function failed(detail: string): ImageError {
  return new ImageError(detail, { code: "failed", detail });
}

/** Proxies, authorities and what helpers for logins need count for it, too; the agent's own may hold an invite. */
function environmentOfChild(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith("MUSTER_")));
}

function errorOf({ name, message, info, code }: Failure): Error {
  if (info !== undefined) return new ImageError(message, info);
  return Object.assign(new Error(message), { name }, code === undefined ? {} : { code });
}

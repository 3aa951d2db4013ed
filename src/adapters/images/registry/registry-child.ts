/**
 * `muster internal-registry`: the child process that talks to registries while the agent pulls or pushes. A
 * separate process is used because the agent would never free the resources involved (an HTTP thread,
 * buffers, root CAs, transferred data). The separation also isolates the agent from a malicious registry's
 * responses.
 *
 * Takes its options as a JSON argument (registry-messages.ts). Commands and reports use the IPC channel that
 * the agent opens.
 */
import { writeSync } from "node:fs";
import * as v from "valibot";
import type { PullProgress } from "../../../model/images/image.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { ImageError } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { SystemClock } from "../../system/system-clock.ts";
import { SystemEntropy } from "../../system/system-entropy.ts";
import { asFiles } from "../oci/blob-file.ts";
import { errorCode } from "../../../model/error-message.ts";
import { DockerCredentials } from "./credentials.ts";
import { MirroredSource } from "./mirrored-source.ts";
import { RegistryCertificates, systemBundlesDefault } from "./registry-certificates.ts";
import { RegistryClient } from "./registry-client.ts";
import { RegistryHttp } from "./registry-http.ts";
import {
  type Failure,
  type RegistryCommand,
  commandSchema,
  registryOptionsSchema,
  type RegistryTask,
  type Report,
} from "./registry-messages.ts";
import { RegistryPush } from "./registry-push.ts";
import { RegistrySession } from "./registry-session.ts";

/** Minimum interval between download progress reports. */
const reportIntervalMs = 100;

/**
 * Entry point of the child process. Runs until the agent closes the channel or dies, and returns the exit
 * status.
 */
export async function registryMain(args: readonly string[]): Promise<number> {
  const options = parseJson(registryOptionsSchema, args[0] ?? "");
  if (options === undefined || process.send === undefined) {
    writeSync(2, "internal-registry is an internal command that only the agent may run\n");
    return 2;
  }
  // Ctrl-C in a terminal signals the whole process group. Ignore such signals here, so that the agent can
  // cancel its pulls cleanly.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => {});
  const { promise: ended, resolve: end } = Promise.withResolvers<number>();
  process.on("disconnect", () => end(0));
  const server = new RegistryServer(options);
  process.on("message", (message) => {
    const order = v.safeParse(commandSchema, message);
    if (order.success) return server.handle(order.output);
    writeSync(2, "its version differs from the agent's: restart the agent\n");
    end(1);
  });
  sendReport({ kind: "ready" });
  return ended;
}

class RegistryServer {
  readonly #source: MirroredSource;
  readonly #pusher: RegistryPush;
  readonly #running = new Map<number, AbortController>();

  constructor(options: v.InferOutput<typeof registryOptionsSchema>) {
    const ports = { clock: new SystemClock(), entropy: new SystemEntropy(), log: forwardingLog };
    const certificates = new RegistryCertificates({
      directory: options.certificatesDirectory,
      systemBundles: systemBundlesDefault,
    });
    const http = new RegistryHttp({ ...ports, certificates }, options);
    const session = new RegistrySession({
      http,
      credentials: new DockerCredentials(ports, options.credentialsPath),
    });
    const client = new RegistryClient({ session });
    this.#source = new MirroredSource({ client, log: ports.log }, options.mirrors);
    const { parallelUploads, uploadChunkBytes: chunkBytes } = options;
    this.#pusher = new RegistryPush({ session }, { parallelUploads, chunkBytes });
  }

  handle(order: RegistryCommand): void {
    if (order.kind === "stop") this.#running.get(order.id)?.abort();
    else void this.#run(order.id, order.task);
  }

  async #run(id: number, task: RegistryTask): Promise<void> {
    const controller = new AbortController();
    this.#running.set(id, controller);
    try {
      sendReport({ kind: "done", id, ...(await this.#do(id, task, controller.signal)) });
    } catch (error) {
      sendReport({ kind: "failed", id, failure: failureOf(error) });
    } finally {
      this.#running.delete(id);
    }
  }

  async #do(
    id: number,
    task: RegistryTask,
    signal: AbortSignal,
  ): Promise<{ readonly digest?: string; readonly bytes?: Uint8Array }> {
    const { reference } = task;
    switch (task.what) {
      case "manifest":
        return this.#source.manifest(reference, task.version, signal);
      case "digest":
        return { digest: await this.#source.digestOf(reference, signal) };
      case "blob": {
        const count = new ByteCount((bytes) => sendReport({ kind: "received", id, bytes }));
        const onBytes = (bytes: number): void => count.add(bytes);
        await asFiles(this.#source).blob(reference, task.descriptor, task.path, { signal, onBytes });
        count.flush();
        return {};
      }
      case "push": {
        const report = (progress: PullProgress): void => sendReport({ kind: "sent", id, progress });
        await this.#pusher.push(reference, task.image, signal, report);
        return {};
      }
    }
  }
}

/**
 * Batches progress reports, because a report per chunk would cost the agent more than the download itself.
 */
class ByteCount {
  readonly #report: (bytes: number) => void;
  #bytes = 0;
  #reportedAt = 0;

  constructor(report: (bytes: number) => void) {
    this.#report = report;
  }

  add(bytes: number): void {
    // A restart is reported separately, so that it does not cancel out downloaded bytes.
    if (bytes < 0) this.flush();
    this.#bytes += bytes;
    if (bytes < 0 || performance.now() - this.#reportedAt >= reportIntervalMs) this.flush();
  }

  flush(): void {
    if (this.#bytes !== 0) this.#report(this.#bytes);
    this.#bytes = 0;
    this.#reportedAt = performance.now();
  }
}

/**
 * Sends a message to the agent. Does nothing once the agent has disconnected, because this process is about
 * to exit.
 */
function sendReport(report: Report): void {
  if (process.connected) process.send?.(report);
}

function failureOf(error: unknown): Failure {
  const { name, message } = error instanceof Error ? error : new Error(String(error));
  if (error instanceof ImageError) return { name, message, info: error.info };
  const code = errorCode(error);
  return { name, message, ...omitUndefined({ code }) };
}

/** Forwards log entries to the agent. */
const forwardingLog: Pick<Logger, "warn" | "info"> = {
  warn: (message, fields = {}) => sendReport({ kind: "log", level: "warn", message, fields }),
  info: (message, fields = {}) => sendReport({ kind: "log", level: "info", message, fields }),
};

/**
 * The agents' side of the child processes that send and receive a volume (move-child.ts). A volume is copied
 * in passes, each of which sends the changes since the previous one. The agents forward the children's data
 * without parsing it, and the receiving agent acknowledges each pass with a line of JSON.
 */
import * as v from "valibot";
import { TransportError, type Duplex } from "../../../ports/transport.ts";
import type { PassCounts, VolumeSender } from "../../../ports/volume-copier.ts";
import { VolumeError } from "../../../ports/volume-store.ts";
import { countSchema } from "../../../wire/schemas/scalars.ts";
import { jsonLine, JsonLines } from "../json-lines.ts";
import { volumeFailure } from "../volume-name.ts";

export const failureSchema = v.object({ failure: v.string() });
const sentSchema = v.union([
  failureSchema,
  v.object({ readBytes: countSchema, sentBytes: countSchema, files: countSchema, bytes: countSchema }),
]);
const receivedSchema = v.union([failureSchema, v.object({ isWhole: v.boolean() })]);
const responseSchema = v.object({ failure: v.exactOptional(v.string()) });

export class SendingProcess implements VolumeSender {
  readonly #stream: Duplex;
  readonly #volume: string;
  readonly #child: Bun.Subprocess<"pipe", "pipe", "pipe">;
  readonly #reports: JsonLines<typeof sentSchema>;
  readonly #responses: JsonLines<typeof responseSchema>;
  sentBytes = 0;

  constructor(stream: Duplex, options: { readonly words: readonly string[]; readonly volume: string }) {
    this.#stream = stream;
    this.#volume = options.volume;
    this.#child = Bun.spawn([...options.words], { stdio: ["pipe", "pipe", "pipe"], env: {} });
    this.#reports = new JsonLines(this.#child.stderr, sentSchema);
    this.#responses = new JsonLines(stream.incoming, responseSchema);
    // Aborting the stream fails the pass that is waiting for its response.
    this.#forward().catch(() => stream.abort());
  }

  async pass({ isLast }: { readonly isLast: boolean }): Promise<PassCounts> {
    try {
      const [counts] = await Promise.all([this.#report(isLast), this.#awaitResponse()]);
      return counts;
    } catch (error) {
      this.close();
      const cause = error instanceof TransportError ? `the connection broke: ${error.message}` : error;
      throw volumeFailure(`volume ${this.#volume} cannot be copied`, this.#volume, cause);
    }
  }

  close(): void {
    this.#stream.abort();
    this.#child.kill("SIGKILL");
  }

  async #forward(): Promise<void> {
    for await (const chunk of this.#child.stdout) {
      await this.#stream.write(chunk);
      this.sentBytes += chunk.length;
    }
  }

  async #report(isLast: boolean): Promise<PassCounts> {
    await startPass(this.#child.stdin, isLast);
    const report = await this.#reports.next();
    if ("failure" in report) throw new Error(report.failure);
    return report;
  }

  async #awaitResponse(): Promise<void> {
    const { failure } = await this.#responses.next();
    if (failure !== undefined) throw new Error(`on the target node: ${failure}`);
  }
}

/**
 * Feeds the stream to a receiving child, and acknowledges every pass except the last. Resolves once the child
 * has synced and verified the last pass, which the caller must acknowledge. The child has always exited by
 * the time this function resolves or rejects.
 */
export async function receivePasses(
  args: readonly string[],
  stream: Duplex,
  progress?: (bytes: number) => void,
): Promise<void> {
  const child = Bun.spawn([...args], { stdio: ["pipe", "ignore", "pipe"], env: {} });
  const reports = new JsonLines(child.stderr, receivedSchema);
  const awaitResponse = async (): Promise<void> => {
    for (;;) {
      const report = await reports.next();
      if ("failure" in report) throw new Error(report.failure);
      if (report.isWhole) return;
      await stream.write(jsonLine({}));
    }
  };
  const forward = async (): Promise<never> => {
    let isTaking = true;
    let bytes = 0;
    for await (const chunk of stream.incoming) {
      bytes += chunk.length;
      progress?.(bytes);
      if (isTaking) await feed(child.stdin, chunk).catch(() => (isTaking = false));
    }
    throw new Error("the source node aborted the volume copy");
  };
  try {
    await Promise.race([awaitResponse(), forward()]);
  } finally {
    child.kill("SIGKILL");
    await child.exited;
  }
}

/** Sends the result of `received` to the sender, closes the stream, and settles like `received`. */
export async function acknowledge(stream: Duplex, received: Promise<void>): Promise<void> {
  const response = await received.then(
    () => ({}),
    (error: unknown) => ({
      failure: error instanceof VolumeError && "detail" in error.info ? error.info.detail : String(error),
    }),
  );
  // The response is not needed if the sender has disconnected.
  await stream
    .write(jsonLine(response))
    .then(() => stream.finish())
    .catch(() => stream.abort());
  return received;
}

/** Ignores a failed write, which means that the child has failed. The child's report gives the reason. */
export async function startPass(input: Bun.FileSink, isLast: boolean): Promise<void> {
  await feed(input, Uint8Array.of(Number(isLast))).catch(() => {});
}

/** Writes to the child and waits until the bytes are flushed. */
export async function feed(input: Bun.FileSink, bytes: Uint8Array): Promise<void> {
  await input.write(bytes);
  await input.flush();
}

/** Copies tar archives into and out of containers on any node. */
import * as v from "valibot";
import { ProblemError, withUnknownOutcome } from "../../model/problems/problem.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Duplex } from "../../ports/transport.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";
import { copyFrameSchema, copyHeaderSchema, copyMethod } from "../../wire/rpc/streams.ts";
import { MessageStream } from "../peers/message-stream.ts";
import type { Peers } from "../peers/peers.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import { requireRunOf, type ChosenContainer } from "./chosen-container.ts";
import type { PromiseId } from "../../model/ids.ts";
import { awakeArchive, awakeDuring } from "./keep-awake.ts";

export interface FileCopyPorts {
  readonly peers: Peers;
  readonly promiseTable: Pick<PromiseTableDriver, "get" | "keepAwake" | "freezes">;
  readonly runtime: ContainerRuntime;
  readonly logger: Logger;
}

const openTimeoutMs = 2_000;
/** Size limit of one archive chunk, well below the size limit of a message between nodes. */
const chunkBytesMax = 256 * 1024;

export class FileCopy {
  readonly #ports: FileCopyPorts;

  constructor(ports: FileCopyPorts) {
    this.#ports = ports;
    ports.peers.handleStream(copyMethod, (_from, header, stream) => void this.#serve(header, stream));
  }

  async out(chosen: ChosenContainer, path: string): Promise<AsyncIterable<Uint8Array>> {
    const { promise, node } = chosen.replica;
    if (node === this.#ports.peers.self) return this.#localOut(promise, chosen.container, path);
    const duplex = await this.#open(chosen, "out", path);
    const messages = new MessageStream(duplex).messages();
    try {
      const first = frameOf(await messages.next());
      if (first.kind !== "started")
        throw new Error("the replica's node did not confirm the start of the copy");
    } catch (error) {
      duplex.abort();
      throw error;
    }
    return received(messages, duplex, chosen.replica.nodeName);
  }

  async in(chosen: ChosenContainer, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    const { promise, node, nodeName } = chosen.replica;
    if (node === this.#ports.peers.self) return this.#localIn(promise, chosen.container, path, archive);
    const duplex = await this.#open(chosen, "in", path);
    try {
      await sendAll(new MessageStream(duplex), archive);
    } catch (error) {
      const { code, message } = problemFrom(asUnreachable("the copy", nodeName, error));
      if (code !== "unreachable") throw error;
      const next = "check the files in the container before you repeat the copy";
      throw new ProblemError(withUnknownOutcome({ code, message, next }), { cause: error });
    } finally {
      duplex.abort();
    }
  }

  #localOut(
    promise: PromiseId,
    container: string | undefined,
    path: string,
  ): Promise<AsyncIterable<Uint8Array>> {
    const { promiseTable, runtime } = this.#ports;
    return awakeArchive(promiseTable, promise, () =>
      runtime.copyOut(requireRunOf(promiseTable, promise, container), path),
    );
  }

  #localIn(
    promise: PromiseId,
    container: string | undefined,
    path: string,
    archive: AsyncIterable<Uint8Array>,
  ): Promise<void> {
    const { promiseTable, runtime } = this.#ports;
    return awakeDuring(promiseTable, promise, () =>
      promiseTable.freezes.whileThawed(promise, "copy", () =>
        runtime.copyIn(requireRunOf(promiseTable, promise, container), path, archive),
      ),
    );
  }

  #open({ container, replica }: ChosenContainer, direction: "in" | "out", path: string): Promise<Duplex> {
    const header = { promise: replica.promise, container, direction, path };
    return this.#ports.peers.open(replica.node, copyMethod, header, openTimeoutMs);
  }

  async #serve(header: Uint8Array, duplex: Duplex): Promise<void> {
    const { logger } = this.#ports;
    const stream = new MessageStream(duplex);
    try {
      const { promise, container, direction, path } = decodeAs(copyHeaderSchema, header);
      if (direction === "out") {
        const archive = await this.#localOut(promise, container, path);
        await stream.send({ kind: "started" });
        for await (const data of splitChunks(archive)) await stream.send({ kind: "data", data });
      } else await this.#localIn(promise, container, path, dataOf(stream.messages()));
      await stream.send({ kind: "done" });
      await stream.finish();
    } catch (error) {
      const problem = problemFrom(error);
      logger.debug("container file copy failed", { error: problem.message });
      await stream.send({ kind: "problem", problem }).then(
        () => stream.finish(),
        () => duplex.abort(),
      );
    }
  }
}

type Frame = v.InferOutput<typeof copyFrameSchema>;

/** Parses the next frame. Throws if it is a problem frame or the stream has ended. */
function frameOf(next: IteratorResult<unknown>): Frame {
  if (next.done === true)
    throw new ProblemError({
      code: "unreachable",
      message: "lost the connection to the replica's node during the copy",
    });
  const frame = v.parse(copyFrameSchema, next.value);
  if (frame.kind === "problem") throw new ProblemError(frame.problem);
  return frame;
}

async function* received(
  messages: AsyncGenerator<unknown>,
  duplex: Duplex,
  nodeName: string,
): AsyncGenerator<Uint8Array> {
  try {
    for (;;) {
      const frame = frameOf(await messages.next());
      if (frame.kind === "done") return;
      if (frame.kind === "data") yield frame.data;
    }
  } catch (error) {
    throw asUnreachable("the copy", nodeName, error);
  } finally {
    duplex.abort();
  }
}

async function* dataOf(messages: AsyncGenerator<unknown>): AsyncGenerator<Uint8Array> {
  for (;;) {
    const frame = frameOf(await messages.next());
    if (frame.kind === "done") return;
    if (frame.kind === "data") yield frame.data;
  }
}

/**
 * Sends the archive. Settles as soon as the replica's node reports success or an error, or reading the
 * archive fails.
 */
async function sendAll(stream: MessageStream, archive: AsyncIterable<Uint8Array>): Promise<void> {
  const response = stream.messages().next().then(frameOf);
  // Send errors are ignored, because the response carries the reason. A receiver whose copy has failed stops
  // reading, so a send may block forever. The race below then settles with the response.
  const isSent = (frame: object): Promise<boolean> =>
    stream.send(frame).then(
      () => true,
      () => false,
    );
  const send = async (): Promise<void> => {
    for await (const data of splitChunks(archive)) if (!(await isSent({ kind: "data", data }))) return;
    await isSent({ kind: "done" });
  };
  await Promise.race([response, send().then(() => response)]);
}

async function* splitChunks(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  for await (const chunk of source)
    for (let start = 0; start < chunk.length; start += chunkBytesMax)
      yield chunk.subarray(start, start + chunkBytesMax);
}

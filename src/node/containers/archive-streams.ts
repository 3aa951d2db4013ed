/** Carries a tar archive between two nodes, for `muster cp` and for the import and export of volumes. */
import * as v from "valibot";
import { ProblemError } from "../../model/problems/problem.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Duplex } from "../../ports/transport.ts";
import { copyFrameSchema } from "../../wire/rpc/streams.ts";
import { MessageStream } from "../peers/message-stream.ts";
import { asUnreachable, problemFrom } from "./failures.ts";
import { fitted } from "../../wire/encoding/fit.ts";
import { problemSchema } from "../../wire/schemas/domain.ts";

type Archive = AsyncIterable<Uint8Array>;

/** Size limit of one archive chunk, well below the size limit of a message between nodes. */
const chunkBytesMax = 256 * 1024;

/** Resolves once the other node has begun to send. */
export async function receiveArchive(duplex: Duplex, nodeName: string): Promise<Archive> {
  const messages = new MessageStream(duplex).messages();
  try {
    const first = frameOf(await messages.next());
    if (first.kind !== "started") throw new Error("the other node did not confirm the start of the copy");
  } catch (error) {
    duplex.abort();
    throw error;
  }
  return received(messages, duplex, nodeName);
}

export function sendArchive(duplex: Duplex, archive: Archive): Promise<void> {
  return sendAll(new MessageStream(duplex), archive).finally(() => duplex.abort());
}

/** Serves the other end of both functions. `handle` either reads `incoming`, or returns the archive to send. */
export async function serveArchive(
  duplex: Duplex,
  logger: Logger,
  handle: (incoming: Archive) => Promise<Archive | undefined>,
): Promise<void> {
  const stream = new MessageStream(duplex);
  try {
    const archive = await handle(dataOf(stream.messages()));
    if (archive !== undefined) {
      await stream.send({ kind: "started" });
      for await (const data of splitChunks(archive)) await stream.send({ kind: "data", data });
    }
    await stream.send({ kind: "done" });
    await stream.finish();
  } catch (error) {
    const problem = problemFrom(error);
    logger.debug("file copy failed", { error: problem.message });
    await stream.send({ kind: "problem", problem: fitted(problemSchema, problem) }).then(
      () => stream.finish(),
      () => duplex.abort(),
    );
  }
}

type Frame = v.InferOutput<typeof copyFrameSchema>;

/** Parses the next frame. Throws if it is a problem frame or the stream has ended. */
function frameOf(next: IteratorResult<unknown>): Frame {
  if (next.done === true)
    throw new ProblemError({
      code: "unreachable",
      message: "lost the connection to the other node during the copy",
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
    yield* dataOf(messages);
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
 * Sends the archive. Settles as soon as the other node reports success or an error, or reading the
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

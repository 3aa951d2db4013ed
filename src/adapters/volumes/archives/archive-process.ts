/** The agent's side of `internal-move pack` and `internal-move unpack`. The agent does not parse an archive. */
import * as v from "valibot";
import { VolumeError } from "../../../ports/volume-store.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { feed } from "../passes/move-process.ts";

const reportSchema = v.object({
  notes: v.optional(v.array(v.string()), []),
  failure: v.optional(v.string()),
  isBadArchive: v.optional(v.boolean()),
});

/** The child has exited when this function settles. */
export async function unpackWith(
  words: readonly string[],
  archive: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  signal.throwIfAborted();
  const child = Bun.spawn([...words], {
    stdio: ["pipe", "ignore", "pipe"],
    env: {},
    signal,
    killSignal: "SIGKILL",
  });
  const report = reportOf(child);
  const forward = async (): Promise<void> => {
    // A failed write means that the child has exited, and its report gives the reason.
    for await (const chunk of archive) if (await feed(child.stdin, chunk).catch(() => true)) return;
    await Promise.try(() => child.stdin.end()).catch(() => {});
  };
  try {
    return await Promise.race([report, forward().then(() => report)]);
  } finally {
    child.kill("SIGKILL");
    await child.exited;
  }
}

export async function* packWith(words: readonly string[], signal: AbortSignal): AsyncGenerator<Uint8Array> {
  signal.throwIfAborted();
  const child = Bun.spawn([...words], {
    stdio: ["ignore", "pipe", "pipe"],
    env: {},
    signal,
    killSignal: "SIGKILL",
  });
  try {
    yield* child.stdout;
    await reportOf(child);
  } finally {
    child.kill("SIGKILL");
  }
}

async function reportOf(
  child: Pick<Bun.Subprocess<"ignore", "ignore", "pipe">, "stderr" | "exited">,
): Promise<readonly string[]> {
  const text = await child.stderr.text();
  const { notes = [], failure, isBadArchive } = parseJson(reportSchema, text) ?? {};
  if ((await child.exited) === 0) return notes;
  const detail = failure ?? (text.trim() || "the child process was killed");
  throw isBadArchive === true ? new VolumeError(detail, { code: "bad-archive" }) : new Error(detail);
}

/** Runs command lines against a simulated fleet. Virtual time passes only while a command runs. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runAgainst, type CliResult } from "../../src/cli/testing/cli-harness.ts";
import { createApi } from "../../src/server/server.ts";
import { agent, world } from "./harness.ts";

/** Sends the command, split at spaces, to the first live node. */
export async function muster(words: string, input?: string): Promise<CliResult> {
  const directory = mkdtempSync(join(tmpdir(), "muster-sim-"));
  const socketPath = join(directory, "muster.sock");
  const api = await createApi(agent(), { socketPath });
  try {
    const end = new AbortController();
    const result = runAgainst(socketPath, words.split(" "), input).finally(() => end.abort());
    while (!end.signal.aborted) {
      await world.run(20);
      await new Promise<void>((resolve) => setTimeout(resolve, 0));
    }
    return await result;
  } finally {
    await api.close(0);
    rmSync(directory, { recursive: true });
  }
}

/** Runs command lines against a simulated fleet. Virtual time passes only while a command runs. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runAgainst, type CliResult } from "../../src/cli/testing/cli-harness.ts";
import type { Agent } from "../../src/node/agent.ts";
import { createApi } from "../../src/server/server.ts";
import type { World } from "../world/world.ts";
import { agent, world } from "./harness.ts";

/** Sends the command, split at spaces, to the first live node. */
export function muster(words: string, input?: string): Promise<CliResult> {
  return musterIn({ world, agent: agent() }, words, input);
}

/** Like `muster`, for a world of the caller's own. */
export async function musterIn(
  to: { readonly world: World; readonly agent: Agent },
  words: string,
  input?: string,
): Promise<CliResult> {
  const directory = mkdtempSync(join(tmpdir(), "muster-sim-"));
  const socketPath = join(directory, "muster.sock");
  const api = await createApi(to.agent, { socketPath });
  try {
    const end = new AbortController();
    const result = runAgainst(socketPath, words.split(" "), input).finally(() => end.abort());
    while (!end.signal.aborted) {
      await to.world.run(20);
      await new Promise<void>((resolve) => setTimeout(resolve, 0));
    }
    return await result;
  } finally {
    await api.close(0);
    rmSync(directory, { recursive: true });
  }
}

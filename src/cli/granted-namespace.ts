/** The default namespace of a caller whose grant is for a single namespace. */
import { basename } from "node:path";
import { socketName } from "../model/rights/program.ts";
import { reachOf } from "../client/reach.ts";
import { callersSocket, connect, givenNamespace, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";

/** These take no namespace, or work without an agent. */
const unconcerned = ["access", "backup", "completion", "manifest", "nodes", "ui", "whoami"];

/** Before a command with these words runs, and unless `-n` or the environment names a namespace. */
export async function useGrantedNamespace(
  program: Program,
  words: readonly string[],
  context: CliContext,
): Promise<void> {
  const flags = program.opts();
  if (givenNamespace(program, flags, context) !== undefined) return;
  if (reachOf(words).reach !== "fleet" || unconcerned.includes(words[0] ?? "")) return;
  const isRemote = context.remote !== undefined;
  // Root's commands make no extra request.
  if (!isRemote && basename(callersSocket(flags, context)) === socketName) return;
  const self = await connect(flags, context)
    .self()
    .catch((error: unknown) => {
      // A second login would ask for the password again. Otherwise the command reports the failure, if it needs the agent.
      if (isRemote && !words.includes("--manifest")) throw error;
      return undefined;
    });
  const [only, ...others] = self?.namespaces ?? [];
  if (only !== undefined && others.length === 0)
    program.setOptionValueWithSource("namespace", only, "config");
}

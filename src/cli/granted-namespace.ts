/** Selects the default namespace for a user whose access is limited to a single namespace. */
import { basename } from "node:path";
import { socketName } from "../model/permissions/program.ts";
import { commandScopeOf } from "../client/connection/command-scope.ts";
import { callersSocket, connect, explicitNamespace, type Program } from "./root.ts";
import type { CliContext } from "./terminal/console.ts";
import { exactNamespaces } from "../model/permissions/namespace-pattern.ts";

/** Commands that use no namespace or that work without an agent. */
const commandsWithoutNamespace = ["access", "backup", "completion", "manifest", "nodes", "ui", "whoami"];
/** Commands that use a namespace even when they act on one machine. */
const machineCommandsWithNamespace = ["net", "promises", "volume"];

/**
 * Sets the default namespace before the command `args` runs. Does nothing if `-n` or the environment
 * specifies a namespace.
 */
export async function useGrantedNamespace(
  program: Program,
  args: readonly string[],
  context: CliContext,
): Promise<void> {
  const flags = program.opts();
  if (explicitNamespace(program, flags, context) !== undefined) return;
  const [name = ""] = args;
  const hasNamespace =
    commandScopeOf(args).reach === "fleet"
      ? !commandsWithoutNamespace.includes(name)
      : machineCommandsWithNamespace.includes(name);
  if (!hasNamespace) return;
  const isRemote = context.remote !== undefined;
  // Root has access to all namespaces, so the extra request is skipped on root's socket.
  if (!isRemote && basename(callersSocket(flags, context)) === socketName) return;
  const self = await connect(flags, context)
    .self()
    .catch((error: unknown) => {
      // If a remote connection failed, fail now. Otherwise the command would log in again and prompt for the
      // password a second time. Other failures are ignored: a command that needs the agent reports them
      // itself.
      if (isRemote && !args.includes("--manifest")) throw error;
      return undefined;
    });
  const [only, ...others] = exactNamespaces(self?.namespaces) ?? [];
  if (only !== undefined && others.length === 0)
    program.setOptionValueWithSource("namespace", only, "config");
}

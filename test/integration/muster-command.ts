/**
 * The command that starts Muster in a test. The compiled binary starts much faster than the sources do, and `./check.sh`
 * builds it first. A binary that is older than a source file is not used, so a single test needs no build after a change.
 */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";

const sources = join(import.meta.dir, "../../src");
const binary = join(import.meta.dir, "../../dist/muster");

function isBinaryCurrent(): boolean {
  const builtAtMs = statSync(binary, { throwIfNoEntry: false })?.mtimeMs;
  if (builtAtMs === undefined) return false;
  return readdirSync(sources, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.endsWith(".test.ts"))
    .every(({ parentPath, name }) => statSync(join(parentPath, name)).mtimeMs < builtAtMs);
}

const isCompiled = isBinaryCurrent();

export const musterCommand: readonly string[] = isCompiled
  ? [binary]
  : [process.execPath, join(sources, "main.ts")];

/** Returns the command of one of the agent's helper processes. `script` starts that helper alone from the sources. */
export function helperCommand(subcommand: string, script: string): readonly string[] {
  return isCompiled ? [binary, subcommand] : [process.execPath, script];
}

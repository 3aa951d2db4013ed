/**
 * `internal-wasm`: writes the embedded WebAssembly runner to a file. A child process does this, so that the
 * agent's memory does not grow.
 */
import { chmodSync, existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { errorMessage } from "../../../model/error-message.ts";
import runnerArchive from "./runner-archive.ts";

/** Replaces a file that is damaged or from another build. Running containers keep the file that they mounted. */
export function extractRunnerMain([path]: readonly string[]): number {
  try {
    if (path === undefined)
      throw new Error("internal-wasm is an internal command that only the agent may run");
    const runner = Bun.zstdDecompressSync(readFileSync(runnerArchive));
    if (existsSync(path) && runner.equals(readFileSync(path))) return 0;
    writeFileSync(`${path}.part`, runner);
    chmodSync(`${path}.part`, 0o755);
    renameSync(`${path}.part`, path);
    return 0;
  } catch (error) {
    process.stderr.write(`${errorMessage(error)}\n`);
    return 1;
  }
}

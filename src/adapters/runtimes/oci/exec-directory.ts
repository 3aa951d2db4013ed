/**
 * Temporary directories for exec sessions. The directories are in /run, so that exec still works for
 * diagnosing a full disk. An agent that is killed leaves its directories behind, and the next session removes
 * them.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { pidExists } from "../../../linux/processes.ts";

const sessionsDirectory = "/run/muster-exec";

/** Creates a private directory for one session. The caller removes it. */
export function makeExecDirectory(): string {
  mkdirSync(sessionsDirectory, { recursive: true, mode: 0o700 });
  for (const name of readdirSync(sessionsDirectory))
    if (/^\d+-/.test(name) && !pidExists(Number.parseInt(name, 10)))
      rmSync(join(sessionsDirectory, name), { recursive: true, force: true });
  return mkdtempSync(join(sessionsDirectory, `${process.pid}-`));
}

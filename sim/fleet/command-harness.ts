/** A simulated fleet for tests that run commands in its virtual time, with a directory for their files. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { InProcess } from "../backups/in-process.ts";
import { bootWorld, closeWorld, world } from "../storage/harness.ts";

export let process: InProcess;
export let directory: string;

export async function bootForCommands(options: Parameters<typeof bootWorld>[0]): Promise<void> {
  directory = mkdtempSync(join(tmpdir(), "muster-commands-"));
  await bootWorld(options);
  process = new InProcess([world]);
}

export async function closeCommands(): Promise<void> {
  process[Symbol.dispose]();
  rmSync(directory, { recursive: true });
  await closeWorld();
}

/** Writes the manifests to one file, and returns its path. */
export function fileOf(name: string, ...manifests: readonly object[]): string {
  const path = join(directory, `${name}.yaml`);
  writeFileSync(path, manifests.map((one) => JSON.stringify(one)).join("\n---\n"));
  return path;
}

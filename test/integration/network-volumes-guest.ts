/**
 * The program in the guest of network-volumes.test.ts. It reads named sources from stdin, uses each as a volume,
 * and prints the outcomes. With arguments, it is `muster internal-mount`.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { KernelRemoteVolumes } from "../../src/adapters/remote-volumes/kernel-remote-volumes.ts";
import { mountMain } from "../../src/adapters/remote-volumes/mount-child.ts";
import { readIfExists } from "../../src/linux/files.ts";
import { defined } from "../../src/model/assert.ts";
import { errorMessage } from "../../src/model/error-message.ts";
import type { RemoteSource } from "../../src/model/storage/sources.ts";

export interface Outcome {
  error?: string;
  /** The options in the kernel's mount table. */
  options?: readonly string[];
  /** The written file's content in the server's own directory, after the unmount. */
  onServer?: string | undefined;
  mountsLeft?: readonly string[];
}

/** Mounts the source, writes a file, and unmounts the source. */
async function use(id: string, source: RemoteSource): Promise<Outcome> {
  const volumes = new KernelRemoteVolumes({
    dataDirectory: "/data",
    command: [process.execPath, Bun.main],
    timeoutMs: 600_000,
  });
  const outcome: Outcome = {};
  try {
    await volumes.mount(id, source, new AbortController().signal);
    const directory = defined(await volumes.directory(id), "the mount");
    const mounts = readFileSync("/proc/mounts", "utf8").split("\n");
    const entry = mounts.map((line) => line.split(" ")).find((fields) => fields[1] === directory);
    outcome.options = entry?.[3]?.split(",") ?? [];
    writeFileSync(join(directory, id), `written through ${id}`);
  } catch (error) {
    outcome.error = errorMessage(error);
  }
  await volumes.unmount(id);
  return { ...outcome, onServer: readIfExists(join("/export/files", id)), mountsLeft: await volumes.list() };
}

if (process.argv.length > 2) process.exitCode = await mountMain(process.argv.slice(2));
else {
  const outcomes: Record<string, Outcome> = {};
  for (const [id, source] of Object.entries<RemoteSource>(await Bun.stdin.json()))
    outcomes[id] = await use(id, source).catch((error: unknown) => ({ error: errorMessage(error) }));
  console.log(JSON.stringify(outcomes));
}

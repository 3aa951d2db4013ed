/** Reads a file from a copy's overwritten blocks, with the commands of the repair guide. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { programOutput, runProgram } from "../../src/linux/run-program.ts";
import { defined } from "../../src/model/assert.ts";

const guide = join(import.meta.dir, "../../docs/guides/repair-volumes.md");

export async function readOverwrittenFile(copy: string, time: string, file: string): Promise<string> {
  const blocks = readFileSync(guide, "utf8").split(/^```(?:sh)?\n/m);
  const commands = defined(
    blocks.find((block) => block.includes("overwritten/TIME/extents")),
    "the guide's commands",
  )
    .replaceAll("TIME", '"$2"')
    .replaceAll(/\/var\/tmp(?=\/)|(?=\/mnt)/g, '"$3"');
  const scratch = mkdtempSync(join(tmpdir(), "muster-overwritten-"));
  mkdirSync(join(scratch, "mnt"));
  try {
    await programOutput(["sh", "-ec", `cd "$1"\n${commands}`, "sh", copy, time, scratch]);
    return readFileSync(join(scratch, "mnt", file), "utf8");
  } finally {
    await runProgram(["umount", join(scratch, "mnt")]);
    rmSync(scratch, { recursive: true });
  }
}

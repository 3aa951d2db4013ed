import { expect, test } from "bun:test";
import { join } from "node:path";

/** Ends with 9 at the first write that is rejected, as `runCli` ends with 141. */
const writer = `
  const { processConsole } = await import(${JSON.stringify(join(import.meta.dir, "process-console.ts"))});
  const console = processConsole();
  const piece = "y\\n".repeat(Number(process.argv[1]) / 2);
  for (let left = 20_000; left > 0; left -= 1) await console.write(piece).catch(() => process.exit(9));
`;

// Small pieces fail when they are flushed, large ones when they are written, the largest some time after.
for (const bytes of [100, 16_000, 1_000_000])
  test(`a reader who leaves ends the writing, and nothing else is said of it: pieces of ${bytes} bytes`, async () => {
    const child = Bun.spawn([process.execPath, "-e", writer, `${bytes}`], {
      stdin: "ignore",
      stdout: "pipe",
      stderr: "pipe",
    });
    const reader = child.stdout.getReader();
    await reader.read();
    await reader.cancel();
    expect(await new Response(child.stderr).text()).toBe("");
    expect(await child.exited).toBe(9);
  });

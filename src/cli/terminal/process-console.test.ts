import { expect, test } from "bun:test";
import { join } from "node:path";

/** A child script that exits with 9 at the first rejected write, where `runCli` would exit with 141. */
const writer = `
  const { processConsole } = await import(${JSON.stringify(join(import.meta.dir, "process-console.ts"))});
  const console = processConsole();
  const piece = "y\\n".repeat(Number(process.argv[1]) / 2);
  for (let left = 20_000; left > 0; left -= 1) await console.write(piece).catch(() => process.exit(9));
`;

// Small chunks fail on flush, large chunks fail on write, and the largest fail asynchronously later.
for (const bytes of [100, 16_000, 1_000_000])
  test(`a closed pipe rejects the write and prints nothing else, with chunks of ${bytes} bytes`, async () => {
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

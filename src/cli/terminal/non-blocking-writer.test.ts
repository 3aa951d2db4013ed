import { expect, test } from "bun:test";

test("the writer reopens the terminal of standard output, also if standard input is another file", async () => {
  const script = `import { nonBlockingWriter } from "./non-blocking-writer.ts";
    await (nonBlockingWriter() ?? (() => console.log("blocking")))("reopened\\n");`;
  const line = Promise.withResolvers<string>();
  const child = Bun.spawn(["sh", "-c", '"$0" -e "$1" </dev/null', process.execPath, script], {
    cwd: import.meta.dir,
    terminal: { data: (_, bytes) => line.resolve(Buffer.from(bytes).toString()) },
  });
  await using _terminal = child.terminal;
  expect(await line.promise).toStartWith("reopened");
  expect(await child.exited).toBe(0);
});

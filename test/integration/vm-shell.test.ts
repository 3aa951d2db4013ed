import { afterAll, describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { atomicCommands } from "../../src/adapters/runtimes/vm/guest/control-channel.ts";
import {
  identityLines,
  addressChangeLines,
  networkLines,
  rewriteLines,
  sysctlLines,
} from "../../src/adapters/runtimes/vm/guest/setup-lines.ts";
import { allOf, quote, sh } from "../../src/adapters/runtimes/vm/guest/shell.ts";
import { canRun } from "./machine-needs.ts";

const special = fc.constantFrom(..."'\"\\`$(){};&|#*%-\n\r \u0001\u0081\u0088ä😀", "$(echo x)", "\\c", "%s");
const texts = fc.string({
  unit: fc.oneof(special, fc.constantFrom("a", "7")),
  maxLength: 3_000,
  size: "max",
});

describe.skipIf(!canRun("the guest's shell", ["busybox"]))("the guest's shell", () => {
  const directory = mkdtempSync(join(tmpdir(), "muster-shell-"));
  afterAll(() => rmSync(directory, { recursive: true }));
  let scripts = 0;
  const commandsOf = (script: string): readonly string[] => atomicCommands(script, `./script-${scripts++}`);
  const run = (commands: readonly string[]): string =>
    String(
      Bun.spawnSync(["busybox", "sh"], { cwd: directory, stdin: Buffer.from(commands.join("")) }).stdout,
    );

  test("any text arrives as one literal word, in writes that are atomic", async () => {
    await fc.assert(
      fc.property(texts, (text) => {
        const commands = commandsOf(sh`printf '[%s]' ${text}`);
        for (const command of commands) expect(Buffer.byteLength(command)).toBeLessThanOrEqual(4_096);
        expect(run(commands)).toBe(`[${text}]`);
      }),
    );
  });

  test("any bytes arrive in a file", async () => {
    const contents = fc.oneof(
      fc.uint8Array({ maxLength: 30_000, size: "max" }),
      texts.map((text) => Buffer.from(text)),
    );
    await fc.assert(
      fc.property(contents, (content) => {
        run(commandsOf(allOf(rewriteLines("it's a file", content))));
        expect(readFileSync(join(directory, "it's a file")).equals(content)).toBe(true);
      }),
      { numRuns: 30 },
    );
  });

  test("a script that stops after any write has no effect on the next script", () => {
    const commands = commandsOf(sh`echo ${"'\n".repeat(1_000)}`);
    for (const count of commands.keys())
      expect(run([...commands.slice(0, count), ...commandsOf("echo next")])).toBe("next\n");
  });

  test("a syntax error does not end the shell", () => {
    expect(run(["echo '", "echo next"].flatMap(commandsOf))).toBe("next\n");
  });
});

test("a NUL character is refused", () => {
  expect(() => quote("a\0b")).toThrow("NUL");
});

test("the setup lines have no user text outside quotes", async () => {
  const skeleton = (text: string): string => {
    const routes = [{ to: text, via: text, source: text, isLocalTable: true }];
    const link = { name: text, tap: text, mac: text, mtuBytes: 1, addresses: [text], routes };
    const lines = [
      ...identityLines(text, 0),
      ...sysctlLines({ [text]: text }),
      ...networkLines([link]),
      ...addressChangeLines(
        { mac: `${text}0`, addresses: link.addresses.map((address) => `${address}0`) },
        link,
      ),
    ];
    return allOf(lines).replaceAll(/'[^']*'|\\'/g, "");
  };
  await fc.assert(fc.property(texts, (text) => skeleton(text) === skeleton("")));
});

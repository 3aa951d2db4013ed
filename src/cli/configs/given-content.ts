/** The content of a config or secret, from a file, a pipe or a person. No message quotes it. */
import { bareLine, configBytesMax, type ConfigKind } from "../../model/config.ts";
import { contentOfBytes } from "../../model/container/file-content.ts";
import { readAtMost, untilInterrupted } from "../../client/bounded-input.ts";
import { CommandFailure } from "../../client/failures.ts";
import { readText } from "../../manifest/plain-text.ts";
import type { Console, ConsoleTerminal } from "../terminal/console.ts";
import { usageFailure } from "../terminal/failure.ts";

interface Wanted {
  readonly kind: ConfigKind;
  readonly name: string;
  /** Undefined or `-`: standard input. */
  readonly file: string | undefined;
  /** Every byte counts, also where there is none. */
  readonly isExact: boolean;
}

/** Returns text, or else the bytes. Prints a note on whatever it keeps that the user may not have meant. */
export async function givenContent(
  console: Console,
  { kind, name, file, isExact }: Wanted,
): Promise<string | Uint8Array> {
  const path = file === "-" ? undefined : file;
  const { terminal, interrupted } = console;
  const isAsked = path === undefined && terminal !== undefined && kind === "secret";
  const source = path === undefined ? "standard input" : "the file";
  const bytes = await readAtMost(
    path ?? (isAsked ? typedUnseen(console, terminal, name) : console.input()),
    configBytesMax,
    interrupted,
  ).catch((error: unknown) => {
    if (error instanceof CommandFailure || !(error instanceof Error && "code" in error)) throw error;
    // Whoever takes the argument for the value has typed a password there.
    throw usageFailure(
      `cannot read ${kind === "secret" ? source : (path ?? source)}: ${String(error.code)}`,
      `the second argument is a file; the value itself comes by standard input: muster ${kind} set ${name} < FILE`,
    );
  });
  if (bytes === undefined)
    throw usageFailure(
      `${source} has more than ${configBytesMax / 1024} KiB`,
      "put it onto a volume or into the image",
    );
  const { content: text, binary } = contentOfBytes(bytes);
  if (isExact) return binary === true ? bytes : text;
  if (binary === true) {
    // PowerShell writes the output of a command so.
    if (readText(bytes).unreadable === undefined)
      throw usageFailure(
        `${source} is text in UTF-16; nothing was changed`,
        "save it as UTF-8, or keep its bytes with --exact",
      );
    await console.complain(
      `note: ${source} is no text in UTF-8: every byte is kept, and only a file can hold the ${kind}\n`,
    );
    return bytes;
  }
  const line = kind === "secret" ? onlyLineOf(text) : undefined;
  // A command before the pipe that fails says nothing, and that would come out to all who use it.
  if (text === "")
    throw usageFailure(`${source} is empty; nothing was changed`, `--exact sets an empty ${kind}`);
  if (line === "")
    throw usageFailure(`${source} has only white space; nothing was changed`, "--exact stores it as it is");
  if (line !== undefined && line !== line.trim())
    await console.complain("note: the secret begins or ends with white space, which is kept\n");
  return line ?? text;
}

/** Returns the only line that is not blank, without a byte order mark; the empty text if there is none; undefined for several. */
export function onlyLineOf(text: string): string | undefined {
  const lines = text
    .replace(/^\ufeff/, "")
    .split(/[\r\n]+/)
    .filter((line) => line.trim() !== "");
  return lines.length > 1 ? undefined : (lines[0] ?? "");
}

/** Terminals and ssh hand a long paste over in pieces. */
const pasteGapMs = 150;

/** One line. What is pasted is taken whole, so that no rest of a key goes to the shell. */
async function* typedUnseen(
  console: Console,
  terminal: ConsoleTerminal,
  name: string,
): AsyncGenerator<Uint8Array> {
  const restore = terminal.raw();
  let keys = "";
  try {
    await console.complain(`value of ${name} (not shown): `);
    keys = await keysOfLine(console);
  } finally {
    restore();
    await console.complain("\n");
  }
  let typed: string[] = [];
  for (const key of keys.replace(/\r\n?/g, "\n")) {
    if (key === "\x7f" || key === "\b") typed.pop();
    else if (key === "\x15") typed = [];
    else if (key >= " " || key === "\n" || key === "\t") typed.push(key);
    // Unseen, a key that was meant to edit would become a part of the value.
    else if (key !== "\x04") throw usageFailure("only Backspace and Ctrl-U edit the value; nothing was set");
  }
  yield Buffer.from(bareLine(typed.join("")));
}

/** Up to Enter or Ctrl-D, and what follows without a pause. */
async function keysOfLine(console: Console): Promise<string> {
  const decoder = new TextDecoder();
  const quiet = new AbortController();
  const ended = AbortSignal.any([console.interrupted, quiet.signal]);
  let timer: ReturnType<typeof setTimeout> | undefined;
  let keys = "";
  try {
    for await (const chunk of untilInterrupted(console.input(), ended)) {
      const more = decoder.decode(chunk, { stream: true });
      if (more.includes("\x03"))
        throw new CommandFailure({ code: "interrupted", message: "nothing was set" });
      keys += more;
      if (keys.length > 2 * configBytesMax) break;
      if (timer === undefined && !["\r", "\n", "\x04"].some((end) => more.includes(end))) continue;
      clearTimeout(timer);
      timer = setTimeout(() => quiet.abort(), pasteGapMs);
    }
  } catch (error) {
    if (!quiet.signal.aborted) throw error;
  } finally {
    clearTimeout(timer);
  }
  return keys;
}
